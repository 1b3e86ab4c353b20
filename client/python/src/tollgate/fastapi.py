"""A FastAPI dependency that authenticates and limits requests."""

from ._results import Decision
from .starlette import NotAllowedError, Protect, install

__all__ = ["Decision", "NotAllowedError", "Protect", "install"]
