"""fleetwarden: a control plane where every change to a running fleet is a governed action."""

from fleetwarden import _compat

__version__ = "0.6.0.dev0"

_compat.install()
