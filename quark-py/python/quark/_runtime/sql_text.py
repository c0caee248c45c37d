"""What the text of an application's statement tells."""

import re

_WRITE = re.compile(
    r"\s*(?:/\*.*?\*/\s*)*(?:WITH\b.*?\b)?(?:INSERT\s+INTO|UPDATE\s+\S+(?:\s+(?:AS\s+)?\S+)?\s+SET|DELETE\s+FROM|MERGE\s+INTO)\b",
    re.IGNORECASE | re.DOTALL,
)


def is_write(sql: str) -> bool:
    """Returns whether a statement changes rows."""
    return _WRITE.match(sql) is not None
