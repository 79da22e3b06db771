// The model's shared memory, and the store buffers in front of it.

extension SharingModel {
  /// One atomic word. In a descriptor or a page, `transaction` names the transaction that wrote it, for the invariants.
  /// In `current`, `value` is the descriptor index. In a slot, transaction 0 means idle.
  struct Word: Equatable {
    var value: UInt8
    var transaction: UInt8

    init(_ value: UInt8 = 0, transaction: UInt8 = 0) {
      self.value = value
      self.transaction = transaction
    }
  }

  /// A tree's page, and the transaction that wrote the page.
  struct Root {
    private(set) var bits: UInt8
    var page: Int { Int(bits) % pages }
    var born: UInt8 { bits / UInt8(pages) }

    init(page: Int, born: UInt8) {
      precondition(page < pages, "the scenario needs more pages than the model has")
      bits = born * UInt8(pages) + UInt8(page)
    }

    init(_ word: Word) { bits = word.value }
  }

  struct Snapshot {
    /// A descriptor has the roots, then the page limit.
    static let words = trees + 1
    var transaction: UInt8 = 0
    var roots = InlineArray<2, Root>(repeating: Root(Word()))
    var limit: UInt8 = 0

    func word(_ index: Int) -> Word { Word(index < trees ? roots[index].bits : limit, transaction: transaction) }
  }

  struct Location: Equatable, CustomStringConvertible {
    private let byte: UInt8
    var index: Int { Int(byte) }
    private init(_ index: Int) { byte = UInt8(index) }

    static var current: Self { Self(0) }
    static func descriptor(_ index: UInt8, word: Int) -> Self { Self(1 + Int(index) * Snapshot.words + word) }
    static func page(_ page: Int) -> Self { Self(7 + page) }
    static func bit(_ block: Int) -> Self { Self(15 + block) }
    static func used(_ block: Int) -> Self { Self(17 + block) }
    static func slot(_ block: Int, _ slot: Int) -> Self { Self(19 + block * slots + slot) }

    var description: String {
      switch index {
      case 0: "current"
      case ..<7: "descriptor \((index - 1) / Snapshot.words) word \((index - 1) % Snapshot.words)"
      case ..<15: "page \(index - 7)"
      case ..<17: "bit \(index - 15)"
      case ..<19: "used \(index - 17)"
      default: "block \((index - 19) / slots) slot \((index - 19) % slots)"
      }
    }
  }

  struct Store {
    var location = Location.current
    var word = Word()
    var isRelease = false
  }

  /// The stores of one process that the others cannot see yet, oldest first.
  struct StoreBuffer {
    var stores = InlineArray<6, Store>(repeating: Store())
    var count: UInt8 = 0

    /// A release store waits for all earlier stores. Later stores may still overtake it.
    func mayDrain(_ index: Int, _ ordering: Ordering) -> Bool {
      if ordering == .fifo || stores[index].isRelease { return index == 0 }
      return !(0..<index).contains { stores[$0].location == stores[index].location }
    }
  }

  struct Memory {
    private var words = InlineArray<23, Word>(repeating: Word())
    /// The two readers' buffers, then the writer's.
    private(set) var buffers = InlineArray<3, StoreBuffer>(repeating: StoreBuffer())

    subscript(location: Location) -> Word {
      get { words[location.index] }
      set { words[location.index] = newValue }
    }

    /// A fence, a sync and an unlock wait for this.
    func isDrained(_ process: Int) -> Bool { buffers[process].count == 0 }

    /// Only a mutant without a fence fills a buffer.
    func hasRoom(_ process: Int) -> Bool { buffers[process].count < buffers[process].stores.count }

    /// A process sees its own buffered stores.
    func load(_ location: Location, by process: Int) -> Word {
      let own = (0..<Int(buffers[process].count)).last { buffers[process].stores[$0].location == location }
      return own.map { buffers[process].stores[$0].word } ?? self[location]
    }

    mutating func store(_ word: Word, to location: Location, by process: Int, isRelease: Bool = false) {
      buffers[process].stores[Int(buffers[process].count)] = Store(location: location, word: word, isRelease: isRelease)
      buffers[process].count += 1
    }

    mutating func drain(_ process: Int, index: Int) {
      var buffer = buffers[process]
      self[buffer.stores[index].location] = buffer.stores[index].word
      buffer.count -= 1
      for later in index..<Int(buffer.count) { buffer.stores[later] = buffer.stores[later + 1] }
      buffer.stores[Int(buffer.count)] = Store()
      buffers[process] = buffer
    }
  }
}
