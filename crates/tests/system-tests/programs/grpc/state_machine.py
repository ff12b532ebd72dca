"""A program in another language that knows of a replicated state machine only its `.proto`: it proposes and reads at every member
of `replicated-state`, also when the leader is gone.

state_machine.py PROGRAM DIRECTORY-OF-THE-PROTO
"""

import contextlib
import socket
import subprocess
import sys
import tempfile
import time

import grpc

PATIENCE = 60


def free_addresses(count):
    with contextlib.ExitStack() as stack:
        taken = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{one.getsockname()[1]}" for one in taken]


def patiently(call, request):
    """Asks again as long as the answer says that nothing was applied."""
    until = time.monotonic() + PATIENCE
    while True:
        try:
            return call(request, timeout=PATIENCE, wait_for_ready=True)
        except grpc.RpcError as error:
            word = dict(error.trailing_metadata()).get("ottla-error")
            if word != "no-leader" or time.monotonic() > until:
                raise
            time.sleep(0.05)


def check_all(messages, stubs, processes):
    def propose(member, command):
        return patiently(stubs[member].Propose, messages.ProposeRequest(command=command)).answer

    def read_everywhere():
        return {patiently(stub.Query, messages.QueryRequest(query=b"apples")).answer for stub in stubs.values()}

    for count, member in enumerate(stubs, 1):
        assert propose(member, b"add apples 1") == b"%d" % count
        assert read_everywhere() == {b"%d" % count}
    leader = patiently(stubs[1].Status, messages.StatusRequest()).leader_id
    processes[leader].kill()
    processes[leader].wait()
    del stubs[leader]
    assert read_everywhere() == {b"3"}
    assert propose(min(stubs), b"add apples 10") == b"13"
    assert read_everywhere() == {b"13"}


def main():
    program, protos = sys.argv[1:]
    sys.path.append(protos)
    messages, services = grpc.protos_and_services("state_machine.proto")
    addresses = free_addresses(3)
    with tempfile.TemporaryDirectory() as place, contextlib.ExitStack() as stack:
        processes, stubs = {}, {}
        for member, address in enumerate(addresses, 1):
            # A member ends with its input.
            command = [program, "--member", str(member), f"{place}/{member}", *addresses]
            processes[member] = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE))
            channel = grpc.insecure_channel(address, options=[("grpc.enable_http_proxy", 0)])
            stubs[member] = services.StateMachineStub(stack.enter_context(channel))
        check_all(messages, stubs, processes)


if __name__ == "__main__":
    main()
