import { readFileSync } from "node:fs";

/** Returns the TCP SYN retransmission count of the calling thread's network namespace. */
export function synRetransmits(): number {
  const text = readFileSync("/proc/thread-self/net/netstat", "utf8");
  const [names = "", values = ""] = text.split("\n").filter((line) => line.startsWith("TcpExt:"));
  return Number(values.split(" ")[names.split(" ").indexOf("TCPSynRetrans")]);
}
