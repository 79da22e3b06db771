// Re-exports the output buffer. It is in a lower module, so that storage can also write to it.
@_exported import NeedletailBytes
