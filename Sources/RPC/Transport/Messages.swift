// Re-exports the modules for messages, frames and byte buffers, which are separate because the client uses them too.
@_exported import NeedletailMessages
