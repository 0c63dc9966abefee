/**
 * A resolver that answers every A query (RFC 1035) with 203.0.113.7. It listens on port 53 of the address in its
 * argument, then prints `ready`.
 */
const [hostname = ""] = process.argv.slice(2);
const ADDRESS = [203, 0, 113, 7];
const HEADER_BYTES = 12;

await Bun.udpSocket({
  hostname,
  port: 53,
  socket: {
    data: (socket, query, port, address) => {
      const end = query.indexOf(0, HEADER_BYTES) + 5;
      const question = query.subarray(HEADER_BYTES, end);
      const isV4 = question[question.length - 3] === 1;
      const head = [query[0] ?? 0, query[1] ?? 0, 0x81, 0x80, 0, 1, 0, isV4 ? 1 : 0, 0, 0, 0, 0];
      // A pointer to the question name at offset 12, type A, class IN, a TTL of 1 s and four bytes of data.
      const answer = isV4 ? [0xc0, HEADER_BYTES, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, ...ADDRESS] : [];
      socket.send(new Uint8Array([...head, ...question, ...answer]), port, address);
    },
  },
});
console.log("ready");

export {};
