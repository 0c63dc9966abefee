import { RESPONSE } from "../support/traffic/raw-flow.ts";
import { RawSocket } from "../support/traffic/raw-socket.ts";

// A server thread of the tunnel benchmarks. It posts one message when it starts, and one after an empty request.

export interface Service {
  readonly fd: number;
  /** The request size on a connected socket. Absent for a listener, whose connections carry one request each. */
  readonly requestBytes?: number;
}

declare const self: Worker;

const BUFFER = new Uint8Array(2 ** 17);

function serveFlow(socket: RawSocket, requestBytes: number): void {
  let received = 0;
  for (let length = socket.receive(BUFFER); length > 0; length = socket.receive(BUFFER)) {
    received += length;
    if (received % requestBytes === 0) socket.send(RESPONSE);
  }
}

function serveConnections(listener: RawSocket): void {
  for (let length = 1; length > 0;) {
    const socket = listener.accept();
    length = socket.receive(BUFFER);
    if (length > 0) socket.send(RESPONSE);
    socket.close();
  }
}

self.onmessage = ({ data: { fd, requestBytes } }: MessageEvent<Service>) => {
  self.postMessage("started");
  if (requestBytes === undefined) serveConnections(new RawSocket(fd));
  else serveFlow(new RawSocket(fd), requestBytes);
  self.postMessage("ended");
};
