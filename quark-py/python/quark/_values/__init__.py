"""Converts values to bytes and back according to their annotations, and refuses those that would not come back the same.

msgspec does the work wherever it can. For each annotation, the ``catalog`` builds a tree of ``forms``. Generated code
tests whether a value has exactly the annotated types; then msgspec alone handles it. Other values are taken apart by
the forms and, unless these vouch for them, decoded again and compared with the original.

What JSON and MessagePack cannot express, such as a subclass or a time zone, goes into a note: the member ``$quark`` of
the nearest annotated object. Where there is none, it is one of the ``facts`` in the shape that stands beside the encoding.
``members`` finds the stored members that a reader's classes do not know.
"""
