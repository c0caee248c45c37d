"""The actors of the deployment examples. `quark run` runs them, with its settings in environment variables."""

import quark


class Cart(quark.Actor[dict[str, int]]):
    async def add(self, item: str, quantity: int = 1) -> int:
        self.state[item] = self.state.get(item, 0) + quantity
        return sum(self.state.values())
