"""A client that knows nothing of etcd's messages (grpcio with its reflection package) finds out what there is and calls it; what it is
told is what proto/*.proto say.

usage: reflection.py [--server .build/release/needletail]
"""

import os
import subprocess
import sys

os.environ.setdefault("PROTOCOL_BUFFERS_PYTHON_IMPLEMENTATION", "python")

from harness import add_server, main_beside_etcd, optional_packages
from harness.protobuf import Schema
from harness.servers import ROOT
from harness.stores import start_store

with optional_packages():
    import grpc
    from google.protobuf import descriptor_pool, message_factory
    from google.protobuf.descriptor import FieldDescriptor
    from grpc_reflection.v1alpha import reflection_pb2
    from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

KINDS = {FieldDescriptor.TYPE_ENUM: "enum", FieldDescriptor.TYPE_MESSAGE: "message"} | {
    getattr(FieldDescriptor, "TYPE_" + kind.upper()): kind for kind in ("int64", "int32", "uint64", "uint32", "bool", "bytes", "string")
}


def shape(message):
    """Fields as the schema has them."""
    return {f.number: (f.name, KINDS.get(f.type), f.label == f.LABEL_REPEATED) for f in message.fields}


def compare(report, pool, services):
    """Every service, method and message of proto/*.proto is told of, and none is told otherwise."""
    schema, seen = Schema(), set()
    for path, request, answer, streams in schema.methods.values():
        service, method = path[1:].split("/")
        report.check(service in services, f"{service} is listed", services)
        told = pool.FindServiceByName(service).methods_by_name.get(method)
        report.check(told and (told.input_type.name, told.output_type.name) == (request, answer), path, told and told.full_name)
        waiting = [told.input_type, told.output_type]
        while waiting:
            message = waiting.pop()
            if message.full_name in seen:
                continue
            seen.add(message.full_name)
            name = message.full_name.removeprefix(message.file.package + ".")
            wanted = {n: (f.name, f.kind, f.repeated) for n, f in schema.messages[name].items()}
            report.check(shape(message) == wanted, message.full_name, shape(message))
            waiting += [f.message_type for f in message.fields if f.message_type]
    report.check(len(seen) > 70, "messages compared", len(seen))


def call(report, channel, pool):
    """A put and a range by the names alone."""
    factory = message_factory.MessageFactory(pool)
    service = pool.FindServiceByName("etcdserverpb.KV")

    def run(method, **fields):
        told = service.methods_by_name[method]
        request, answer = (factory.GetPrototype(one) for one in (told.input_type, told.output_type))
        stub = channel.unary_unary(
            f"/etcdserverpb.KV/{method}", request_serializer=request.SerializeToString, response_deserializer=answer.FromString
        )
        return stub(request(**fields), timeout=20)

    run("Put", key=b"told", value=b"by reflection")
    found = run("Range", key=b"told")
    report.check([pair.value for pair in found.kvs] == [b"by reflection"], "a value put and read", found)


def newer(report, channel, services):
    """The same messages under the service's later name."""
    stub = channel.stream_stream(
        "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        request_serializer=reflection_pb2.ServerReflectionRequest.SerializeToString,
        response_deserializer=reflection_pb2.ServerReflectionResponse.FromString,
    )
    questions = [
        reflection_pb2.ServerReflectionRequest(host="x", list_services=""),
        reflection_pb2.ServerReflectionRequest(file_containing_symbol="etcdserverpb.Nope"),
    ]
    listed, missing = stub(iter(questions), timeout=20)
    report.check([one.name for one in listed.list_services_response.service] == sorted(services), "v1 lists the same", listed)
    report.check(listed.valid_host == "x" and listed.original_request == questions[0], "v1 repeats the question", listed)
    report.check(missing.error_response.error_code == grpc.StatusCode.NOT_FOUND.value[0], "v1 does not know", missing)


def run(report, options, folder, rng):
    fresh = subprocess.run([sys.executable, os.path.join(ROOT, ".ci", "messages"), "--check"], capture_output=True, text=True, timeout=60)
    report.check(fresh.returncode == 0, "what was generated is of proto/", fresh.stderr)
    with start_store(options.server) as store, grpc.insecure_channel(f"127.0.0.1:{store.port}") as channel:
        told = ProtoReflectionDescriptorDatabase(channel)
        services = list(told.get_services())
        pool = descriptor_pool.DescriptorPool(told)
        with report.part("every service, method and message"):
            compare(report, pool, services)
        call(report, channel, pool)
        newer(report, channel, services)
        watch = channel.unary_stream("/grpc.health.v1.Health/Watch")(b"", timeout=20)
        report.check(next(watch) == b"\x08\x01", "health is watched")
        watch.cancel()


if __name__ == "__main__":
    main_beside_etcd("what gRPC's reflection tells", run, add_server)
