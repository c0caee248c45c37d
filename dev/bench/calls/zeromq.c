/* ZeroMQ over TCP: a ROUTER serves a DEALER. Messages are written and read in ZeroMQ's own buffers. */
#include <errno.h>
#include <pthread.h>
#include <zmq.h>

#include "harness.h"

static void *dealer;

static void check(int result) {
    if (result < 0) require(false, zmq_strerror(zmq_errno()));
}

static void *new_socket(int type) {
    void *socket = zmq_socket(zmq_ctx_new(), type);
    /* At its high-water mark, a ROUTER drops replies. */
    const int no_limit = 0;
    check(zmq_setsockopt(socket, ZMQ_SNDHWM, &no_limit, sizeof no_limit));
    check(zmq_setsockopt(socket, ZMQ_RCVHWM, &no_limit, sizeof no_limit));
    return socket;
}

static void *serve(void *router) {
    zmq_msg_t sender, request, reply;
    zmq_msg_init(&sender);
    zmq_msg_init(&request);
    for (;;) {
        check(zmq_msg_recv(&sender, router, 0));
        check(zmq_msg_recv(&request, router, 0));
        const call_t call = read_request(zmq_msg_data(&request), zmq_msg_size(&request));
        check(zmq_msg_init_size(&reply, reply_size(&call)));
        write_reply(&call, zmq_msg_data(&reply));
        check(zmq_msg_send(&sender, router, ZMQ_SNDMORE));
        check(zmq_msg_send(&reply, router, 0));
    }
    return NULL;
}

const char *start_server(void) {
    static char address[100];
    size_t size = sizeof address;
    void *router = new_socket(ZMQ_ROUTER);
    check(zmq_bind(router, "tcp://127.0.0.1:*"));
    check(zmq_getsockopt(router, ZMQ_LAST_ENDPOINT, address, &size));
    pthread_t thread;
    require(pthread_create(&thread, NULL, serve, router) == 0, "the server's thread has not started");
    return address;
}

void connect_to(const char *address, size_t callers) {
    (void)callers;
    dealer = new_socket(ZMQ_DEALER);
    check(zmq_connect(dealer, address));
}

/* The number of requests that have no reply yet. It saves a system call that would look for one in vain. */
static size_t unanswered;

void send_calls(const call_t *calls, size_t count) {
    for (size_t at = 0; at < count; at++) {
        zmq_msg_t request;
        check(zmq_msg_init_size(&request, request_size(&calls[at])));
        write_request(&calls[at], zmq_msg_data(&request));
        check(zmq_msg_send(&request, dealer, 0));
    }
    unanswered += count;
}

void receive_replies(void) {
    zmq_msg_t reply;
    zmq_msg_init(&reply);
    for (int flags = 0; unanswered > 0; flags = ZMQ_DONTWAIT, unanswered--) {
        const int result = zmq_msg_recv(&reply, dealer, flags);
        if (result < 0 && zmq_errno() == EAGAIN) break;
        check(result);
        read_reply(zmq_msg_data(&reply), zmq_msg_size(&reply));
    }
    zmq_msg_close(&reply);
}
