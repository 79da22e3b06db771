// completion: generates shell completion scripts from the tables of commands and flags.

extension Command {
  static let completion = Command(
    words: ["completion"], usage: "bash|zsh|fish", summary: "Writes the completion script for a shell",
    details: """
      To enable completion in the current shell:
        bash  source <(needletailctl completion bash)
        zsh   source <(needletailctl completion zsh)
        fish  needletailctl completion fish | source
      """
  ) { line throws(Failure) in
    let shells = ["bash": Completion.bash, "zsh": Completion.zsh, "fish": Completion.fish]
    guard line.arguments.count == 1, let script = shells[String(decoding: line.arguments[0], as: UTF8.self)] else {
      throw Failure.arguments("completion command needs the name of a shell: bash, zsh or fish")
    }
    StandardOutput.write(script)
  }
}

enum Completion {
  /// The completions after each sequence of command words: subcommands, or the flags of a complete command.
  private static var steps: [(words: [String], next: [String])] {
    let groups = Set(Command.all.filter { $0.words.count == 2 }.map { $0.words[0] }).sorted()
    var steps = [(words: [String](), next: unique(Command.all.map { $0.words[0] }))]
    for group in groups {
      steps.append(([group], Command.all.filter { $0.words[0] == group }.map { $0.words[1] }))
    }
    return steps + Command.all.map { ($0.words, $0.allFlags.map { "--\($0.name)" }) }
  }

  private static func unique(_ words: [String]) -> [String] {
    var seen: Set<String> = []
    return words.filter { seen.insert($0).inserted }
  }

  private static var cases: String {
    steps.map { "    '\($0.words.joined(separator: " "))') next='\($0.next.joined(separator: " "))' ;;\n" }.joined()
  }

  static var bash: String {
    """
    _needletailctl() {
      local word words='' next='' current="${COMP_WORDS[COMP_CWORD]}"
      for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        case "$word" in -*) ;; *) words="${words:+$words }$word" ;; esac
      done
      # Keys and values follow the command: drop trailing words until a command remains.
      while :; do
        case "$words" in
    \(cases)    esac
        [ -n "$next" ] && break
        case "$words" in *' '*) words="${words% *}" ;; *) break ;; esac
      done
      COMPREPLY=($(compgen -W "$next" -- "$current"))
    }
    complete -o default -F _needletailctl needletailctl

    """
  }

  /// zsh runs the bash script through bashcompinit.
  static var zsh: String { "autoload -U +X bashcompinit && bashcompinit\n" + bash }

  static var fish: String {
    var text = "complete -c needletailctl -f\n"
    let firsts = unique(Command.all.map { $0.words[0] })
    text += "complete -c needletailctl -n __fish_use_subcommand -a '\(firsts.joined(separator: " "))'\n"
    for command in Command.all {
      let seen = command.words.map { "__fish_seen_subcommand_from \($0)" }.joined(separator: "; and ")
      if command.words.count == 2 {
        text += "complete -c needletailctl -n '__fish_seen_subcommand_from \(command.words[0])'"
        text += " -a '\(command.words[1])' -d '\(quoted(command.summary))'\n"
      }
      for flag in command.flags {
        text += "complete -c needletailctl -n '\(seen)' -l \(flag.name) -d '\(quoted(flag.help))'\n"
      }
    }
    for flag in GlobalOptions.flags {
      text += "complete -c needletailctl -l \(flag.name) -d '\(quoted(flag.help))'\n"
    }
    return text
  }

  private static func quoted(_ text: String) -> String {
    text.reduce(into: "") { $0 += $1 == "'" || $1 == "\\" ? "\\\($1)" : String($1) }
  }
}
