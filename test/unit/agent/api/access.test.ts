import { expect } from "chai";
import { buildAccessPolicy, findOwnersInTable } from "../../../../agent/api/access.ts";
import { parseIp } from "../../../../lib/address.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";

describe("API access settings", () => {
  it("accept user names, UIDs and hostnames, and log invalid entries without granting access", () => {
    const files = new FakeDisk().files();
    files.makeDirectory("/etc");
    files.write("/etc/passwd", "root:x:0:0:root:/root:/bin/sh\nops:x:1000:1000::/home/ops:/bin/sh\n");
    const logged: string[] = [];
    const { names, users, remoteChanges, adminRouter } = buildAccessPolicy({
      config: {
        api_names: "DCOS.example.com, net.example.com:443 https://other.example.com",
        api_users: "ops, 1001, nobody-here",
        api_remote_changes: "no",
        api_port: 62_080,
        migration_mode: "none",
      },
      kernel: { addresses: () => [] },
      files,
      log: createJsonLog(
        "api",
        "info",
        () => new Date(0),
        (line) => void logged.push(line),
      ),
    });
    expect([...names]).to.deep.equal(["dcos.example.com", "net.example.com"]);
    expect([...users]).to.deep.equal([1000, 1001]);
    expect([remoteChanges, adminRouter]).to.deep.equal([false, undefined]);
    const reported = logged.map((line) => JSON.parse(line));
    expect(reported.map(({ user, name }) => user ?? name)).to.deep.equal(["nobody-here", "https://other.example.com"]);
    for (const { level, remedy } of reported)
      expect({ level, remedy }).to.deep.include({ level: "warn" }).and.have.property("remedy").that.is.a("string");
  });
});

describe("socket owner lookup without inet_diag", () => {
  const HEAD = "sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";
  const row = (local: string, peer: string, user: number, inode: number) =>
    `   0: ${local} ${peer} 01 00000000:00000000 00:00000000 00000000  ${user}        0 ${inode} 2 00000000f0df5600 20 0 0 10 -1`;
  /** A connection from 127.0.0.1:42102 to port 62080. */
  const [CLIENT, API] = ["0100007F:A476", "0100007F:F280"];
  const owners = (...rows: readonly string[]) =>
    findOwnersInTable([HEAD, ...rows, ""], { ip: parseIp("127.0.0.1"), port: 42_102 }, 62_080);

  it("finds the owners of IPv4 and IPv6 sockets in /proc", () => {
    expect(owners(row(CLIENT, API, 1000, 77))).to.deep.equal([1000]);
    const mapped = (end: string) => `0000000000000000FFFF0000${end}`;
    expect(owners(row(mapped(CLIENT), mapped(API), 1001, 78))).to.deep.equal([1001]);
  });

  it("ignores other connections and orphaned sockets listed as root", () => {
    expect(owners(row(CLIENT, API, 0, 0))).to.deep.equal([]);
    expect(
      owners(row(API, CLIENT, 0, 79), row("0100007F:A477", API, 0, 80), row(CLIENT, "0100007F:F281", 0, 81)),
    ).to.deep.equal([]);
    expect(owners(row("0200007F:A476", API, 0, 82))).to.deep.equal([]);
  });
});
