// The page's section on a latency goal: which configurations met it, at each fixed rate.
import BenchDrivers

struct GoalMarkup {
  let analysis: Analysis
  let looks: SeriesStyles

  /// Empty without a goal.
  var text: String {
    if analysis.goals.isEmpty { return "" }
    return """
      <section class="fig" id="goal" aria-labelledby="h-g"><h2 id="h-g">Latency goal</h2>
      <div class="tables">\(analysis.goals.map(table).joined())</div></section>
      """
  }

  private func table(_ goal: Goal) -> String {
    let rows = goal.entries.map { entry in
      let label = entry.participant.label
      let note = entry.note.isEmpty ? "" : " <small class=\"note\">\(entry.note.markup)</small>"
      let outcome = entry.outcome == .met ? "<b>met</b>" : "<mark>\(entry.outcome.rawValue)</mark>"
      return """
        <tr class="\(looks.classes(label))"><th scope="row">\(looks.name(label))\(note)</th>
        <td>\(entry.value.map(goal.limit.figure.text) ?? "–")</td><td>\(outcome)</td></tr>
        """
    }
    return """
      <table class="short"><caption>\(analysis.title(of: goal).markup)</caption><thead><tr><th scope="col">Configuration</th>
      <th scope="col">\(goal.limit.figure.heading)</th><th scope="col">Goal</th></tr></thead><tbody>\(rows.joined())</tbody></table>
      """
  }
}
