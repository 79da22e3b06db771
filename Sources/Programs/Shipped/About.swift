// This module is empty. It depends on the server and the client, so that one `swift build --target` compiles both at once.
