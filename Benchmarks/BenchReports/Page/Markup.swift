// HTML helpers that the page's sections share. All text from result files must pass through `markup`.
import BenchDrivers
import Foundation

extension String {
  /// The string escaped for element content and for quoted attributes.
  var markup: String {
    var text = ""
    text.reserveCapacity(utf8.count)
    for scalar in unicodeScalars {
      switch scalar {
      case "&": text += "&amp;"
      case "<": text += "&lt;"
      case ">": text += "&gt;"
      case "\"": text += "&quot;"
      case "'": text += "&#39;"
      default: text.unicodeScalars.append(scalar)
      }
    }
    return text
  }
}

/// Gives each configuration one color and one shape throughout the page. page.css has 8 colors, and `Page` 6 shapes.
struct SeriesStyles {
  let order: [String]
  private let indices: [String: Int]

  init(_ order: [String]) {
    self.order = order
    indices = Dictionary(order.enumerated().map { ($1, $0) }) { first, _ in first }
  }

  func index(_ label: String) -> Int { indices[label] ?? 0 }

  /// The CSS classes: `r3` is hidden when the user hides the configuration with index 3, and `k3` sets its color.
  func classes(_ label: String) -> String { "r\(index(label)) k\(index(label) % 8)" }

  static func shape(_ index: Int) -> Int { (index % 8 + index / 8) % 6 }

  func mark(_ label: String) -> String {
    "<svg class=\"m\" viewBox=\"-8 -8 16 16\" aria-hidden=\"true\"><use href=\"#s\(Self.shape(index(label)))\"/></svg>"
  }

  func name(_ label: String) -> String {
    "<span class=\"name k\(index(label) % 8)\">\(mark(label))<span>\(label.markup)</span></span>"
  }
}

/// Positions on a logarithmic axis, in percent of its width, so that the browser can scale it.
struct Axis {
  private let low: Double
  private let high: Double

  private let labelsMax: Double

  /// `labels` is the number of labels that fit.
  init(_ values: [Double], around: Double? = nil, labels: Double = 2) {
    labelsMax = labels
    let usable = (values + [around].compactMap { $0 }).filter { $0 > 0 && $0.isFinite }
    (low, high) = ((usable.min() ?? 1) * 0.87, (usable.max() ?? 1) * 1.15)
  }

  func place(_ value: Double) -> Double {
    guard value > 0, value.isFinite else { return 0 }
    return max(0, min(100, log(value / low) / log(high / low) * 100))
  }

  /// Round values, spaced so that their labels do not overlap.
  var ticks: [Double] {
    let decades = stride(from: floor(log10(low)), through: ceil(log10(high)), by: 1).map { pow(10, $0) }
    for steps in [[1], [1, 3], [1, 2, 5], [1, 1.5, 2, 3, 4, 5, 6, 7, 8, 9]] {
      let ticks = spread(decades.flatMap { decade in steps.map { $0 * decade } })
      if ticks.count > 1 { return ticks }
    }
    return spread(decades.flatMap { decade in (10...99).map { Double($0) / 10 * decade } })
  }

  private func spread(_ values: [Double]) -> [Double] {
    var ticks: [Double] = []
    for value in values where (8...92).contains(place(value)) {
      if ticks.last.map({ place(value) - place($0) < 90 / labelsMax }) != true { ticks.append(value) }
    }
    return ticks
  }

  /// A value with its range, and lines at the ticks.
  func strip(_ value: Double, _ range: ClosedRange<Double>, _ mark: String) -> String {
    let (left, right) = (place(range.lowerBound), place(range.upperBound))
    return "<div class=\"axis\" aria-hidden=\"true\">"
      + ticks.map { "<i style=\"left:\(Self.digits(place($0)))%\"></i>" }.joined()
      + "<b style=\"left:\(Self.digits(left))%;width:\(Self.digits(right - left))%\"></b>"
      + "<span style=\"left:\(Self.digits(place(value)))%\">\(mark)</span></div>"
  }

  func labels(_ text: (Double) -> String) -> String {
    "<div class=\"axis top\" aria-hidden=\"true\">"
      + ticks.map { "<span style=\"left:\(Self.digits(place($0)))%\">\(text($0).markup)</span>" }.joined() + "</div>"
  }

  private static func digits(_ value: Double) -> String { JSONLine.figure((value * 10).rounded() / 10) }
}
