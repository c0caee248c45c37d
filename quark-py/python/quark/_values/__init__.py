"""Converts values to bytes and back according to their annotations, and checks that they come back the same.

msgspec does the work wherever it can. For each annotation, the ``catalog`` builds a tree of ``forms``. Generated code
tests whether a value has exactly the annotated types; then msgspec alone handles it. Other values are taken apart by
the forms and, unless these vouch for them, decoded again and compared with the original.
``converter`` decides what follows from a difference.

What JSON and MessagePack cannot express, such as a subclass or a time zone, goes into a note: the member ``$quark`` of
the nearest object. Readers that do not know notes ignore them, like any unknown field.
"""
