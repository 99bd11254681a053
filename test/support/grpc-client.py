"""A Python gRPC client for tests. It reads the schemas from stdin as a FileDescriptorSet.

    grpc-client.py HOST:PORT SERVICE/METHOD REQUEST …      prints one JSON line per call
"""
import json
import sys

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory

address, *args = sys.argv[1:]
files = descriptor_pb2.FileDescriptorSet.FromString(sys.stdin.buffer.read())
pool = descriptor_pool.DescriptorPool()
for file in files.file:
    pool.Add(file)
streams = {
    f"{file.package}.{service.name}/{method.name}"
    for file in files.file
    for service in file.service
    for method in service.method
    if method.server_streaming
}


def class_of(message):
    if hasattr(message_factory, "GetMessageClass"):
        return message_factory.GetMessageClass(message)
    return message_factory.MessageFactory(pool).GetPrototype(message)


def call(channel, path, request):
    service, name = path.split("/")
    method = pool.FindServiceByName(service).FindMethodByName(name)
    message = json_format.Parse(request, class_of(method.input_type)())
    kind = channel.unary_stream if path in streams else channel.unary_unary
    invoke = kind(
        f"/{path}",
        request_serializer=lambda request: request.SerializeToString(),
        response_deserializer=class_of(method.output_type).FromString,
    )
    try:
        response = invoke(message, timeout=10)
        responses = list(response) if path in streams else [response]
        return ["OK", *map(json_format.MessageToDict, responses)]
    except grpc.RpcError as error:
        return [error.code().name, error.details()]


with grpc.insecure_channel(address) as channel:
    for path, request in zip(args[::2], args[1::2]):
        print(json.dumps(call(channel, path, request)), flush=True)
