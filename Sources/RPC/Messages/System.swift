// Re-exports the output buffer's module. That is lower, so that storage can also write to the buffer.
@_exported import NeedletailSystem
