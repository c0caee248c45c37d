"""The only code that reads or changes private parts of the standard library and of uvloop.

1. **Each module says which documented behaviour needs it.** What a public interface can do does not belong here.
2. **It checks that the internals are as it expects.** Otherwise it warns once, and falls back.
3. **Nothing is added.** A new feature has the program say what this code would have to find out.
"""
