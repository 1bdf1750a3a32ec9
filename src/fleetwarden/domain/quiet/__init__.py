"""The quiet style of a notification target: what waits (`agenda`), and the words of each message (`messages`)."""
