"""Where the gRPC stubs are found, and what they need."""

import os
import pkgutil
import sys
from collections.abc import Iterator
from importlib import import_module


class SearchPath:
    """The package's `__path__`: every folder `thalweg` on `sys.path` that an application has generated, and then the package's own.

    Python would ignore those folders, because they have no `__init__.py` and this package has one. They come first, so that
    installing the wheel does not change the stubs that an application runs. They are looked up at each import, because pytest loads
    this package before it puts the application on `sys.path`.
    """

    def __init__(self, own: str) -> None:
        self._own = own

    def __iter__(self) -> Iterator[str]:
        for entry in sys.path:
            finder = pkgutil.get_importer(entry) if isinstance(entry, str) else None
            found = finder.find_spec("thalweg") if finder and hasattr(finder, "find_spec") else None
            for folder in (found and found.submodule_search_locations) or ():
                # Another installation of the wheel must not supply modules to this one.
                if not os.path.exists(os.path.join(folder, "pytest_plugin.py")):
                    yield folder
        yield self._own

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def __getitem__(self, index: int) -> str:
        folders: list[str] = list(iter(self))
        return folders[index]


def require(module: str) -> None:
    """The wheel's stubs call this first. The wheel has no dependencies, so that it installs offline for those who need only the server."""
    try:
        import_module(module)
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(f"{error}; Thalweg's gRPC stubs need `pip install grpcio protobuf`", name=error.name) from None
