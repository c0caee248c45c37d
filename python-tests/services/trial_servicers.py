"""Two servicers of trial.proto, as a team would write them for grpcio. They know nothing of Quark."""

import asyncio
import pathlib
import queue
import sys
import threading

import grpc

sys.path.append(str(pathlib.Path(__file__).parent))
# Stock protoc, from grpcio-tools.
messages, services = grpc.protos_and_services("trial.proto")
Order, Answer = messages.Order, messages.Answer

CODES = {code.value[0]: code for code in grpc.StatusCode}
INITIAL, TRAILING = (("first", "1"), ("first-bin", b"\0\xff")), (("last", "2"), ("last", "3"))


def prepare(order, context):
    """Does what needs no `await`, and returns the answer."""
    if "trailers" in order.word:
        context.set_trailing_metadata(TRAILING)
    if "set" in order.word:
        context.set_code(CODES[order.number])
        context.set_details("as set")
    if "raise" in order.word:
        raise ValueError("broken")
    if order.word == "metadata":
        return Answer(text=repr([(key, value) for key, value in context.invocation_metadata() if key != "user-agent"]))
    if order.word == "left":
        return Answer(text=str(context.time_remaining()))
    return None if order.word == "nothing" else Answer(text=f"{order.word} {order.number}")


class Def(services.TrialServicer):
    def __init__(self):
        #: Gets "waits" and "ended" from a method that waits for the end of its call.
        self.events = queue.Queue()

    def Do(self, order, context):
        if "headers" in order.word:
            context.send_initial_metadata(INITIAL)
        answer = prepare(order, context)
        if "abort" in order.word:
            context.abort(CODES[order.number], "as asked: grüße")
        if order.word == "wait":
            ended = threading.Event()
            context.add_callback(ended.set)
            self.events.put("waits")
            while not ended.wait(0.1) and context.is_active():
                pass
            self.events.put("ended")
            context.abort(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")
        return answer

    def Stream(self, order, context):
        if "headers" in order.word:
            context.send_initial_metadata(INITIAL)
        for number in range(order.number):
            yield Answer(text=str(number))
        yield self.Do(Order(word=order.word.replace("headers", ""), number=order.number), context)


class Async(services.TrialServicer):
    def __init__(self):
        self.events = queue.Queue()

    async def Do(self, order, context):
        if "headers" in order.word:
            await context.send_initial_metadata(INITIAL)
        answer = prepare(order, context)
        if "abort" in order.word:
            await context.abort(CODES[order.number], "as asked: grüße")
        if order.word == "wait":
            context.add_done_callback(lambda _: self.events.put("ended"))
            self.events.put("waits")
            await asyncio.Event().wait()
        return answer

    async def Stream(self, order, context):
        if "headers" in order.word:
            await context.send_initial_metadata(INITIAL)
        for number in range(order.number):
            yield Answer(text=str(number))
        yield await self.Do(Order(word=order.word.replace("headers", ""), number=order.number), context)


def is_barred(details):
    return details.method == "/trial.Trial/Do" and ("token", "wrong") in map(tuple, details.invocation_metadata)


class DefGuard(grpc.ServerInterceptor):
    def intercept_service(self, continuation, details):
        def deny(_order, context):
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "who are you?")

        return grpc.unary_unary_rpc_method_handler(deny) if is_barred(details) else continuation(details)


class AsyncGuard(grpc.aio.ServerInterceptor):
    async def intercept_service(self, continuation, details):
        async def deny(_order, context):
            await context.abort(grpc.StatusCode.UNAUTHENTICATED, "who are you?")

        return grpc.unary_unary_rpc_method_handler(deny) if is_barred(details) else await continuation(details)
