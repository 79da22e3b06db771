"""Messages and enumerations as Swift types, with what reads and writes them."""

import tomllib
from dataclasses import dataclass, field
from pathlib import Path

import protos
from swift import WIDTH, camel, doc, filled

STRUCT = """\
{doc}{access} struct {name}{conformances} {{
{properties}
{initialiser}  package init(_ message: UnsafeRawBufferPointer) throws(ProtoError) {{
{start}    var reader = ProtoReader(message)
    while let tag = try reader.nextTag() {{
      switch tag.field {{
{reads}
      default: try reader.skip(tag)
      }}
    }}
  }}
}}

extension {name}: ProtoEncodable {{
  package var encodedSize: Int {{
{sizes}
  }}

  package func encode(to writer: inout ProtoWriter) {{
{writes}
  }}
}}
"""

# A field's type in Swift, its default, and what reads it.
PLAIN = {
    "bool": ("Bool", "false", "try reader.bool(tag)"),
    "int64": ("Int64", "0", "try reader.int64(tag)"),
    "uint64": ("UInt64", "0", "try reader.uint64(tag)"),
    "uint32": ("UInt32", "0", "try reader.uint32(tag)"),
    "enum": ("Int32", "0", "try reader.enumeration(tag)"),
    "string": ("String", '""', "try reader.string(tag)"),
    "bytes": ("[UInt8]", "[]", "[UInt8](try reader.bytes(tag))"),
}
HEADER = "The response header, which identifies the responding member and the store revision."
BORROWED = ("UnsafeRawBufferPointer", "UnsafeRawBufferPointer(start: nil, count: 0)", "try reader.bytes(tag)")


@dataclass
class Row:
    """A row of swift.toml, which says what is what."""

    name: str
    message: str = ""
    enum: str = ""
    public: bool = False
    borrows: bool = False
    doc: str = ""
    init: str = ""
    arguments: list[str] = field(default_factory=list)
    names: dict[str, str] = field(default_factory=dict)
    docs: dict[str, str] = field(default_factory=dict)
    types: dict[str, str] = field(default_factory=dict)
    optional: list[str] = field(default_factory=list)

    @property
    def access(self) -> str:
        return "public" if self.public else "package"


@dataclass
class Member:
    """A field as a structure has it."""

    name: str
    number: int
    type: str
    default: str
    read: str
    is_repeated: bool
    doc: str

    @property
    def declaration(self) -> str:
        """With its default, and without a type that the default says."""
        says_type = self.type in ("Bool", "String") or self.default.startswith(self.type)
        return f"{self.name} = {self.default}" if says_type else f"{self.name}: {self.type}{self.assigned}"

    @property
    def assigned(self) -> str:
        return "" if self.type.endswith("?") else f" = {self.default}"

    @property
    def value(self) -> str:
        """What is written."""
        return f"{self.name}.rawValue" if self.default.startswith(f"{self.type}.") else self.name


class Types:
    """All of swift.toml."""

    def __init__(self, path: Path, described: protos.Protos) -> None:
        self.described = described
        self.files = {
            file: [Row(name, **row) for name, row in rows.items()]
            for file, rows in tomllib.loads(path.read_text()).items()
        }
        # The first type of a message is that of other messages' fields.
        self.names: dict[str, str] = {}
        for row in (row for rows in self.files.values() for row in rows if not row.enum):
            self.names.setdefault(self.message(row).name, row.name)

    def swift(self, file: str) -> str:
        return "\n".join(self.enumeration(row) if row.enum else self.structure(row) for row in self.files[file])

    def message(self, row: Row) -> protos.Message:
        """By its name, with or without its package."""
        wanted = row.message or row.name
        for package in ("", "etcdserverpb.", "mvccpb.", "authpb.", "v3lockpb.", "v3electionpb."):
            if found := self.described.messages.get(package + wanted):
                return found
        raise ValueError(f"swift.toml: {row.name}: there is no message {wanted}")

    def enumeration(self, row: Row) -> str:
        found = self.described.enumerations[row.enum]
        *outer, name = row.name.split(".")
        indent = "  " * len(outer)
        lines = [f"{indent}{row.access} enum {name}: Int32, Sendable {{"]
        lines += [f"{indent}  case {camel(value.lower())} = {number}" for value, number in found.values.items()]
        text = doc(row.doc or found.doc, indent) + "\n".join(lines) + f"\n{indent}}}\n"
        return f"extension {outer[0]} {{\n{text}}}\n" if outer else text

    def structure(self, row: Row) -> str:
        message = self.message(row)
        members = [self.member(row, one) for one in message.fields]
        sizes = [f"ProtoWriter.size(field: {one.value})" for one in members]
        if len(sizes) == 1:
            sizes = [f"    {sizes[0]}"]
        else:
            sizes = [f"    var size = {sizes[0]}", *[f"    size += {size}" for size in sizes[1:]], "    return size"]
        return STRUCT.format(
            doc=doc(row.doc or message.doc),
            access=row.access,
            name=row.name,
            conformances="" if row.borrows else ": Equatable, Sendable",
            properties="".join(self.property(row, one) for one in members),
            initialiser=self.initialiser(row, members),
            start="    self.init()\n" if row.arguments else "",
            reads="\n".join(f"      case {one.number}: {self.reading(one)}" for one in members),
            sizes="\n".join(sizes),
            writes="\n".join(f"    writer.field({one.number}, {one.value})" for one in members),
        )

    def member(self, row: Row, one: protos.Field) -> Member:
        if one.number > 15 or one.is_repeated and one.kind not in ("message", "string", "bytes"):
            raise ValueError(
                f"{row.name}: ProtoWriter can't write {one.name}: a tag of two bytes, or a list of numbers"
            )
        type, default, read = self.kind(row, one)
        if one.is_repeated:
            type, default = f"[{type}]", "[]"
        elif one.name in row.optional:
            type, default = f"{type}?", "nil"
        about = row.docs.get(one.name) or one.doc or (HEADER if one.type == "etcdserverpb.ResponseHeader" else "")
        if row.public and not about:
            raise ValueError(f"{row.name} is public: {one.name} needs a comment in its .proto file")
        name = row.names.get(one.name) or camel(one.name)
        return Member(name, one.number, type, default, read, one.is_repeated, about)

    def kind(self, row: Row, one: protos.Field) -> tuple[str, str, str]:
        """An element's type, default and reader."""
        if one.kind == "message":
            name = self.names[one.type]
            return name, f"{name}()", f"try {name}(reader.bytes(tag))"
        if one.kind == "enum" and one.name in row.types:
            name = row.types[one.name]
            first = camel(next(iter(self.described.enumerations[one.type].values)).lower())
            return name, f"{name}.{first}", f"{name}(rawValue: try reader.enumeration(tag)) ?? .{first}"
        return BORROWED if one.kind == "bytes" and row.borrows else PLAIN[one.kind]

    def property(self, row: Row, one: Member) -> str:
        declaration = f"{one.name}: {one.type}" if row.arguments else one.declaration
        return f"{doc(one.doc, '  ')}  {row.access} var {declaration}\n"

    def initialiser(self, row: Row, members: list[Member]) -> str:
        """With the arguments that the row lists, or without any. A public type has one only if the row describes it."""
        if row.public and not row.init:
            return ""
        about = doc(row.init, "  ")
        if not row.arguments:
            return f"{about}  {row.access} init() {{}}\n\n"
        by_name = {one.name: one for one in members}
        taken = [by_name[name.removeprefix("_ ")] for name in row.arguments]
        arguments = [f"{name}: {one.type} = {one.default}" for name, one in zip(row.arguments, taken, strict=True)]
        head = f"  {row.access} init({', '.join(arguments)}) {{"
        if len(head) > WIDTH:
            head = f"  {row.access} init(\n{filled(arguments, '    ')}\n  ) {{"
        body = "".join(f"    self.{one.name} = {one.name}\n" for one in taken)
        return f"{about}  @inlinable\n{head}\n{body}  }}\n\n"

    def reading(self, one: Member) -> str:
        return f"{one.name}.append({one.read})" if one.is_repeated else f"{one.name} = {one.read}"
