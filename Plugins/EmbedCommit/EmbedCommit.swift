// Runs the script `generate` in every build. The manifest cannot read the commit itself, because SwiftPM caches its result.
import Foundation
import PackagePlugin

@main
struct EmbedCommit: BuildToolPlugin {
  func createBuildCommands(context: PluginContext, target: Target) throws -> [Command] {
    let root = context.package.directoryURL
    let script = root.appending(path: "Plugins/EmbedCommit/generate")
    let output = context.pluginWorkDirectoryURL.appending(path: "EmbeddedCommit.swift")
    // No list of inputs covers all that `git status` reads. The script touches this input, so it is never up to date.
    let trigger = context.pluginWorkDirectoryURL.appending(path: "trigger")
    try Data().write(to: trigger)
    return [
      .buildCommand(
        displayName: "Reading the commit", executable: URL(filePath: "/bin/sh"),
        arguments: [script.path, root.path, output.path, trigger.path], inputFiles: [script, trigger],
        outputFiles: [output])
    ]
  }
}
