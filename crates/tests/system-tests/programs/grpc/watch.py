"""What gRPC's own client sees on a node's operations port. Of the node's messages it knows what reflection tells.

Says the health of services, one a line, then the services there are, then each change of the cluster as JSON. What is refused is reported with
its code.
"""

import argparse
import base64

import grpc
from google.protobuf import descriptor_pool, json_format, message_factory
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

CLUSTER = "ottla.ops.v1.Cluster"
PATIENCE = 60


class Login(grpc.UnaryStreamClientInterceptor, grpc.StreamStreamClientInterceptor):
    """Sends a user and a password along with each question that a password may be needed for."""

    def __init__(self, user):
        basic = base64.b64encode(user.encode()).decode()
        self.metadata = [("authorization", f"Basic {basic}")]

    def intercept_unary_stream(self, go_on, details, request):
        return go_on(details._replace(metadata=self.metadata), request)

    def intercept_stream_stream(self, go_on, details, requests):
        return go_on(details._replace(metadata=self.metadata), requests)


def say(*words):
    print(*words, flush=True)


def main():
    options = argparse.ArgumentParser()
    options.add_argument("address")
    options.add_argument("--login", help="USER:PASSWORD")
    options.add_argument("--ca", help="a file with the certificate that the node's is signed by")
    options = options.parse_args()
    if options.ca:
        with open(options.ca, "rb") as file:
            channel = grpc.secure_channel(options.address, grpc.ssl_channel_credentials(file.read()))
    else:
        channel = grpc.insecure_channel(options.address)
    health = health_pb2_grpc.HealthStub(channel)
    for service in ["", "liveness", "readiness", "broker", "controller", CLUSTER, "other"]:
        try:
            answer = health.Check(health_pb2.HealthCheckRequest(service=service), timeout=PATIENCE)
            status = health_pb2.HealthCheckResponse.ServingStatus.Name(answer.status)
        except grpc.RpcError as error:
            status = error.code().name
        say(f"health of '{service}': {status}")
    if options.login:
        channel = grpc.intercept_channel(channel, Login(options.login))
    try:
        reflection = ProtoReflectionDescriptorDatabase(channel)
        say("services:", *sorted(reflection.get_services()))
        method = descriptor_pool.DescriptorPool(reflection).FindServiceByName(CLUSTER).methods_by_name["Watch"]
        request = message_factory.GetMessageClass(method.input_type)
        response = message_factory.GetMessageClass(method.output_type)
        watch = channel.unary_stream(
            f"/{CLUSTER}/{method.name}",
            request_serializer=request.SerializeToString,
            response_deserializer=response.FromString,
        )
        for number, change in enumerate(watch(request(), timeout=PATIENCE), 1):
            say(json_format.MessageToJson(change, indent=None, preserving_proto_field_name=True))
            say(f"that was change {number}")
    except grpc.RpcError as error:
        say("refused:", error.code().name, error.details())


main()
