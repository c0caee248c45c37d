// One bidirectional gRPC stream, with the callback API on both sides. Its messages are plain bytes, so protobuf costs nothing.
#include <grpcpp/generic/async_generic_service.h>
#include <grpcpp/generic/generic_stub.h>
#include <grpcpp/grpcpp.h>

#include <condition_variable>
#include <deque>
#include <mutex>
#include <string>
#include <utility>
#include <vector>

#include "harness.h"

namespace {

grpc::ByteBuffer message_of(const call_t &call, size_t size, void (*write)(const call_t *, uint8_t *)) {
    grpc_slice bytes = grpc_slice_malloc(size);
    write(&call, GRPC_SLICE_START_PTR(bytes));
    const grpc::Slice slice(bytes, grpc::Slice::STEAL_REF);
    return grpc::ByteBuffer(&slice, 1);
}

grpc::Slice bytes_of(const grpc::ByteBuffer &message) {
    grpc::Slice bytes;
    require(message.TrySingleSlice(&bytes).ok() || message.DumpToSingleSlice(&bytes).ok(), "a message cannot be read");
    return bytes;
}

// One end of a stream. gRPC allows one write at a time, so the others wait in a queue.
template <class Reactor>
class Writer : public Reactor {
public:
    void send(grpc::ByteBuffer message) {
        std::unique_lock lock(mutex_);
        queue_.emplace_back().Swap(&message);
        if (queue_.size() == 1) write_first(std::move(lock));
    }

private:
    void OnWriteDone(bool ok) override {
        if (!ok) return;
        std::unique_lock lock(mutex_);
        queue_.pop_front();
        if (!queue_.empty()) write_first(std::move(lock));
    }

    void write_first(std::unique_lock<std::mutex> lock) {
        grpc::WriteOptions options;
        // The hint lets gRPC send this message together with those behind it.
        if (queue_.size() > 1) options.set_buffer_hint();
        const grpc::ByteBuffer *first = &queue_.front();
        lock.unlock();
        this->StartWrite(first, options);
    }

    std::mutex mutex_;
    std::deque<grpc::ByteBuffer> queue_;
};

class Echo : public Writer<grpc::ServerGenericBidiReactor> {
public:
    Echo() { StartRead(&request_); }

private:
    void OnReadDone(bool ok) override {
        if (!ok) return Finish(grpc::Status::OK);
        const grpc::Slice request = bytes_of(request_);
        const call_t call = read_request(request.begin(), request.size());
        send(message_of(call, reply_size(&call), write_reply));
        StartRead(&request_);
    }

    void OnDone() override { delete this; }

    grpc::ByteBuffer request_;
};

class Service : public grpc::CallbackGenericService {
    grpc::ServerGenericBidiReactor *CreateReactor(grpc::GenericCallbackServerContext *) override { return new Echo; }
};

class Client : public Writer<grpc::ClientBidiReactor<grpc::ByteBuffer, grpc::ByteBuffer>> {
public:
    explicit Client(std::shared_ptr<grpc::Channel> channel) : stub_(std::move(channel)) {
        stub_.PrepareBidiStreamingCall(&context_, "/bench.Echo/Stream", {}, this);
        // gRPC demands a hold for writes that begin outside its callbacks.
        AddHold();
        StartRead(&reply_);
        StartCall();
    }

    // Waits for at least one reply.
    std::vector<grpc::Slice> take_replies() {
        std::unique_lock lock(mutex_);
        arrived_.wait(lock, [this] { return !replies_.empty(); });
        return std::exchange(replies_, {});
    }

private:
    void OnReadDone(bool ok) override {
        require(ok, "the stream has ended");
        {
            const std::lock_guard lock(mutex_);
            replies_.push_back(bytes_of(reply_));
        }
        arrived_.notify_one();
        StartRead(&reply_);
    }

    grpc::GenericStub stub_;
    grpc::ClientContext context_;
    grpc::ByteBuffer reply_;
    std::mutex mutex_;
    std::condition_variable arrived_;
    std::vector<grpc::Slice> replies_;
};

Client *client;

}  // namespace

const char *start_server() {
    static Service service;
    int port = 0;
    grpc::ServerBuilder builder;
    builder.AddListeningPort("127.0.0.1:0", grpc::InsecureServerCredentials(), &port);
    builder.RegisterCallbackGenericService(&service);
    builder.AddChannelArgument(GRPC_ARG_MINIMAL_STACK, 1);
    static const auto server = builder.BuildAndStart();
    require(server != nullptr, "the server has not started");
    static const std::string address = "127.0.0.1:" + std::to_string(port);
    return address.c_str();
}

void connect_to(const char *address, size_t) {
    grpc::ChannelArguments arguments;
    arguments.SetInt(GRPC_ARG_MINIMAL_STACK, 1);
    // A proxy that the environment names must not come between the two processes.
    arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
    client = new Client(grpc::CreateCustomChannel(address, grpc::InsecureChannelCredentials(), arguments));
}

void send_calls(const call_t *calls, size_t count) {
    for (size_t at = 0; at < count; at++) client->send(message_of(calls[at], request_size(&calls[at]), write_request));
}

void receive_replies() {
    for (const grpc::Slice &reply : client->take_replies()) read_reply(reply.begin(), reply.size());
}
