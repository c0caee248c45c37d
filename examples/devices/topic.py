"""A topic for any program: each subscriber gets each event once and in order, also through crashes."""

import json
import os
from typing import Any, NamedTuple, Optional, Tuple

import quark

#: The number of subscribers that one turn serves.
PAGE = int(os.environ.get("TOPIC_PAGE", 500))
#: The size of an event as JSON. The messages of a page must fit into one commit, which has 8 MiB.
MAX_BYTES = 4_000_000 // PAGE


class TooLarge(quark.ActorError):
    max_bytes: int


class Subscriber(NamedTuple):
    """A method of an actor, whose argument is the event."""

    type_name: str
    id: str
    method: str


class Topic(quark.Actor[Optional[Any]]):
    """Its state is the latest event."""

    #: The events that are not yet sent to all subscribers.
    events = quark.Log[Any]()
    #: For each subscriber, the end of the events when it subscribed.
    subscribers = quark.Map[Tuple[str, str, str], int]()

    async def subscribe(self, subscriber: Subscriber) -> None:
        """The subscriber gets the latest event, if there is one, and all later ones."""
        method = self._method(*subscriber)  # A name that cannot work fails here, and not when all others wait for it.
        if await self.subscribers.get(subscriber) is None:
            self.subscribers[subscriber] = self.events.end
            if self.events.end > 0:
                self.enqueue(method, self.state)

    async def unsubscribe(self, subscriber: Subscriber) -> None:
        """Events that are on their way to the subscriber still arrive."""
        del self.subscribers[subscriber]

    async def publish(self, event: Any) -> None:
        """Returns when the event is stored. It consists of plain values, which each subscriber converts to its parameter's type."""
        if len(json.dumps(event)) > MAX_BYTES:
            raise TooLarge(MAX_BYTES)
        self.state = event
        if self.events.append(event) == self.events.start:  # Otherwise an earlier event is being sent.
            self.enqueue(self._send_page, None)

    async def _send_page(self, start: Optional[Subscriber]) -> None:
        """Sends the oldest event to a page of subscribers. The messages and the next step are stored in one commit."""
        position = self.events.start
        [event] = await self.events.read(position, 1)
        page = await self.subscribers.items(start=start, limit=PAGE + 1)
        for subscriber, first in page[:PAGE]:
            if first <= position:
                self.enqueue(self._method(*subscriber), event)
        if len(page) > PAGE:
            self.enqueue(self._send_page, Subscriber(*page[PAGE][0]))
        else:
            self.events.trim(before=position + 1)
            if self.events.start < self.events.end:
                self.enqueue(self._send_page, None)

    def _method(self, type_name: str, actor_id: str, method: str) -> Any:
        return getattr(self.silo.actor(type_name, actor_id), method)
