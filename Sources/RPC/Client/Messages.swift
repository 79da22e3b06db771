// The response types are in a module that the client shares with the server. Re-exporting it makes their members
// visible to importers, even if they enable `MemberImportVisibility`.
@_exported import NeedletailMessages
