"""Publishes containers' ports on loopback, like Docker's userland proxy. Arguments: PORT:ADDRESS:PORT ..."""

import asyncio
import contextlib
import functools
import sys


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()


async def forward(address: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        from_target, to_target = await asyncio.open_connection(address, port)
        await asyncio.gather(copy(reader, to_target), copy(from_target, writer))


async def main() -> None:
    servers = []
    for mapping in sys.argv[1:]:
        published, address, port = mapping.split(":")
        handler = functools.partial(forward, address, int(port))
        servers.append(await asyncio.start_server(handler, "127.0.0.1", int(published)))
    print("listening", flush=True)
    await asyncio.gather(*(server.serve_forever() for server in servers))


asyncio.run(main())
