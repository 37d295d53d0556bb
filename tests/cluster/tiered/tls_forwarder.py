"""Serves TLS with the key in PEM, and forwards to PORT on loopback. Prints its own port, and ends with its input."""

import asyncio
import os
import ssl
import sys

PEM, PORT = sys.argv[1:]


async def copy(reader, writer):
    while data := await reader.read(1 << 16):
        writer.write(data)
        await writer.drain()
    writer.close()


async def forward(from_client, to_client):
    from_server, to_server = await asyncio.open_connection("127.0.0.1", int(PORT))
    await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client), return_exceptions=True)


async def main():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(PEM)
    server = await asyncio.start_server(forward, "127.0.0.1", 0, ssl=context)
    print(server.sockets[0].getsockname()[1], flush=True)
    await asyncio.to_thread(sys.stdin.read)
    os._exit(0)


asyncio.run(main())
