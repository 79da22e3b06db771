// The commit that a binary was built from. Plugins/EmbedCommit generates `embeddedCommit()` during the build.

/// Twelve hex digits, followed by " with changes" for a modified checkout, or "unknown" outside a Git checkout.
///
/// Cross-module optimization would copy the text into the importing modules, and each commit would recompile them.
@inline(never) @_semantics("optimize.no.crossmodule")
public func buildCommit() -> String { embeddedCommit() }
