// Typed tables over the engine's public trees: ordered composite keys, and codecs for values. It is the only library
// that imports a part of Foundation, and a program that imports it has the engine too.

@_exported import NeedletailBackend
