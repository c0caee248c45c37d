// A game server whose rooms are actors. They run in the server's epoll loop, so they share its sockets without a lock.
//
//     rooms [PORT [IDLE_MS]]
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <csignal>
#include <iostream>
#include <quark_json.hpp>
#include <sstream>
#include <system_error>

using namespace std::chrono_literals;

struct Player {
    int socket;
    std::string input, room;
};

// Ids are never reused, unlike descriptors, so a late answer cannot reach the wrong player.
using Id = std::uint64_t;
using Players = std::map<Id, Player>;

// Sends a line. Hangs up if the socket is full, because waiting for one player would stall all rooms.
void tell(const Players &players, Id id, std::string line) {
    const auto player = players.find(id);
    if (player == players.end()) return;
    line += '\n';
    const int socket = player->second.socket;
    if (send(socket, line.data(), line.size(), MSG_NOSIGNAL) != static_cast<ssize_t>(line.size())) shutdown(socket, SHUT_RDWR);
}

class Room : public quark::Actor<quark::NoState, quark::Json> {
public:
    static constexpr const char *type_name = "Room";
    static auto methods() {
        return quark::methods(quark::method("place", &Room::place), quark::method("_tick", &Room::tick));
    }

    explicit Room(const Players &players) : players_(players) {}

    void place(Id player, int x, int y) {
        if (positions_.empty()) set_timer("_tick", 1'000'000us / 30, /*keep_alive=*/true);
        positions_[player] = {x, y};
    }

private:
    void tick() {
        // Poll for players who left, because a call announcing a departure could be refused by a full mailbox.
        for (auto it = positions_.begin(); it != positions_.end();) {
            it = players_.count(it->first) ? std::next(it) : positions_.erase(it);
        }
        // Let an empty room become idle.
        if (positions_.empty()) return cancel_timer("_tick");

        std::ostringstream line;
        line << "tick " << ++ticks_;
        for (const auto &[player, at] : positions_) line << ' ' << player << ':' << at.first << ',' << at.second;
        for (const auto &[player, at] : positions_) tell(players_, player, line.str());
    }

    void on_deactivate(quark::EndReason reason) override {
        std::cout << "room " << id() << (reason == quark::EndReason::idle ? " was idle" : " was stopped") << std::endl;
    }

    const Players &players_;
    // Positions are not kept in state(), because they mean nothing without the connections.
    std::map<Id, std::pair<int, int>> positions_;
    std::uint64_t ticks_ = 0;
};

void handle(const quark::Silo &silo, Players &players, Id id, const std::string &line) {
    std::string &room = players.at(id).room;
    std::istringstream words(line);
    std::string verb;
    int x = 0, y = 0;
    words >> verb;
    if (room.empty()) {
        if (verb != "join" || !(words >> room)) return tell(players, id, "error expected: join ROOM");
        tell(players, id, "you " + std::to_string(id));
    } else if (verb != "move" || !(words >> x >> y)) {
        return tell(players, id, "error expected: move X Y");
    }
    const auto report = [&players, id](quark::Result<void> placed) {
        if (!placed) tell(players, id, "error " + placed.error().message());
    };
    // call() would block the thread that has to run the room.
    quark::ActorRef<Room>(silo, room).then(report, &Room::place, id, x, y);
}

// Handles the lines that have arrived. Returns false if the player has left or sends an overlong line.
bool receive(const quark::Silo &silo, Players &players, Id id) {
    Player &player = players.at(id);
    char buffer[1024];
    const ssize_t size = read(player.socket, buffer, sizeof buffer);
    if (size <= 0) return size < 0 && errno == EAGAIN;
    player.input.append(buffer, static_cast<std::size_t>(size));
    for (std::size_t end; (end = player.input.find('\n')) != std::string::npos; player.input.erase(0, end + 1)) {
        handle(silo, players, id, player.input.substr(0, end));
    }
    return player.input.size() < sizeof buffer;
}

int check(int result, const char *what) {
    if (result < 0) throw std::system_error(errno, std::generic_category(), what);
    return result;
}

int listen_on(int port) {
    if (port < 0 || port > 65535) throw std::out_of_range("the port must be 0 to 65535");
    const int listener = check(socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0), "socket"), on = 1;
    setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);  // Accepted sockets inherit it.
    sockaddr_in address{AF_INET, htons(static_cast<std::uint16_t>(port)), {htonl(INADDR_LOOPBACK)}, {}};
    socklen_t size = sizeof address;
    check(bind(listener, reinterpret_cast<sockaddr *>(&address), size), "bind");
    check(listen(listener, SOMAXCONN), "listen");
    check(getsockname(listener, reinterpret_cast<sockaddr *>(&address), &size), "getsockname");
    std::cout << "listening on 127.0.0.1:" << ntohs(address.sin_port) << std::endl;
    return listener;
}

int stop_signals() {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGTERM);
    sigprocmask(SIG_BLOCK, &signals, nullptr);
    return check(signalfd(-1, &signals, 0), "signalfd");
}

int main(int argc, char **argv) try {
    Players players;  // Outlives the silo, which runs callbacks while it stops.
    quark::Loop loop;
    quark::Config config("rooms");
    config.membership("static://").loop(loop);
    quark::ActorOptions options;
    options.idle = argc > 2 ? std::chrono::milliseconds(std::stoi(argv[2])) : 10s;
    quark::add_actor<Room>(config, [&](std::string_view) { return std::make_unique<Room>(players); }, options);
    quark::Silo silo(config);

    const int epoll = check(epoll_create1(0), "epoll_create1");
    const auto watch = [&](int descriptor, Id id) {
        epoll_event event{EPOLLIN, {}};
        event.data.u64 = id;
        check(epoll_ctl(epoll, EPOLL_CTL_ADD, descriptor, &event), "epoll_ctl");
    };
    enum : Id { actors = UINT64_MAX - 2, newcomers, stop };
    watch(loop.descriptor(), actors);
    watch(stop_signals(), stop);
    const int listener = listen_on(argc > 1 ? std::stoi(argv[1]) : 0);
    watch(listener, newcomers);

    for (Id last = 0; silo.is_running();) {
        epoll_event event;
        if (epoll_wait(epoll, &event, 1, -1) < 1) continue;
        const Id id = event.data.u64;
        if (id == actors) {
            loop.run();
        } else if (id == stop) {
            silo.stop();
        } else if (id == newcomers) {
            const int socket = accept4(listener, nullptr, nullptr, SOCK_NONBLOCK);
            if (socket < 0) continue;
            players[++last].socket = socket;
            watch(socket, last);
        } else if (!receive(silo, players, id)) {
            close(players.at(id).socket);
            players.erase(id);
        }
    }
} catch (const std::exception &error) {
    std::cerr << "rooms: " << error.what() << "\nusage: rooms [PORT [IDLE_MS]]\n";
    return 1;
}
