// The functions of Needletail's C API, from this binary or from a shared library.
import CNeedletailAPI
import Glibc
import NeedletailC

/// Like a call through a C program's procedure linkage table, each call is indirect.
struct CFunctions: @unchecked Sendable {
  typealias Handle = OpaquePointer?
  typealias Out = UnsafeMutablePointer<OpaquePointer?>
  typealias Bytes = UnsafeMutablePointer<nt_bytes>

  var lastError: @convention(c) () -> UnsafePointer<CChar>? = nt_last_error
  var version: @convention(c) () -> UInt32 = nt_abi_version
  var open: @convention(c) (UnsafePointer<CChar>?, UnsafePointer<nt_options>?, Out?) -> Int32 = nt_open
  var sync: @convention(c) (Handle) -> Int32 = nt_sync
  var info: @convention(c) (Handle, UnsafeMutablePointer<nt_db_info>?) -> Int32 = nt_info
  var close: @convention(c) (Handle) -> Int32 = nt_close
  var begin: @convention(c) (Handle, UInt32, Out?) -> Int32 = nt_begin
  var commit: @convention(c) (Handle) -> Int32 = nt_commit
  var abort: @convention(c) (Handle) -> Void = nt_abort
  var treeOpen: @convention(c) (Handle, UnsafePointer<CChar>?, UInt32, Out?) -> Int32 = nt_tree_open
  var get: @convention(c) (Handle, Handle, nt_bytes, Bytes?) -> Int32 = nt_get
  var getMany: @convention(c) (Handle, Handle, Int, UnsafePointer<nt_bytes>?, Bytes?) -> Int32 = nt_get_many
  var put: @convention(c) (Handle, Handle, nt_bytes, nt_bytes, UInt32) -> Int32 = nt_put
  var delete: @convention(c) (Handle, Handle, nt_bytes) -> Int32 = nt_delete
  var cursorOpen: @convention(c) (Handle, Handle, Out?) -> Int32 = nt_cursor_open
  var cursorGet: @convention(c) (Handle, Int32, Bytes?, Bytes?) -> Int32 = nt_cursor_get
  var cursorClose: @convention(c) (Handle) -> Void = nt_cursor_close
  /// Nil in an older library.
  var cursorExpect: (@convention(c) (Handle, Int) -> Int32)? = nt_cursor_expect

  /// The functions of the library at `path`, or else those of this binary.
  init(library path: String?) throws {
    guard let path else { return }
    // Without a slash, the loader would search its directories instead of the current one.
    guard let library = dlopen(path.contains("/") ? path : "./" + path, RTLD_NOW) else {
      throw BenchError("cannot load \(path) as libneedletail.so: \(dlerror().map { String(cString: $0) } ?? "")")
    }
    func find<Function>(_ name: String) throws -> Function {
      guard let address = dlsym(library, name) else {
        throw BenchError("\(path) is not a libneedletail.so: it has no function \(name)")
      }
      return unsafeBitCast(address, to: Function.self)
    }
    (lastError, version, open) = try (find("nt_last_error"), find("nt_abi_version"), find("nt_open"))
    (sync, info, close, begin) = try (find("nt_sync"), find("nt_info"), find("nt_close"), find("nt_begin"))
    (commit, abort, treeOpen) = try (find("nt_commit"), find("nt_abort"), find("nt_tree_open"))
    (get, getMany, put, delete) = try (find("nt_get"), find("nt_get_many"), find("nt_put"), find("nt_delete"))
    (cursorOpen, cursorGet, cursorClose) = try (find("nt_cursor_open"), find("nt_cursor_get"), find("nt_cursor_close"))
    cursorExpect = dlsym(library, "nt_cursor_expect") == nil ? nil : .some(try find("nt_cursor_expect"))
  }

  /// Whether the library has compressed trees, and syncs in the background unless told otherwise.
  var isVersion8OrLater: Bool { version() >= 8 }

  @inline(__always) func check(_ code: Int32) throws {
    if code != NT_OK { throw BenchError("c: \(lastError().map { String(cString: $0) } ?? "")") }
  }

  /// False for NT_NOT_FOUND.
  @inline(__always) func finds(_ code: Int32) throws -> Bool {
    if code == NT_NOT_FOUND { return false }
    try check(code)
    return true
  }
}
