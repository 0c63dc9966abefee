import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { OwnHostnames } from "../../../cnm-driver/own-hostname.ts";
import type { EndpointRecord, NetworkRecord } from "../../../cnm-driver/record.ts";
import { DockerStore } from "../../../cnm-driver/store.ts";
import { linuxFiles as files } from "../../../kernel/system/file.ts";
import { SILENT_LOG as log } from "../../support/cluster/definition.ts";
import { fakeClock } from "../../support/fake-clock.ts";

const ID = "e".repeat(64);
const OTHERS = "127.0.0.1\tlocalhost\n::ffff:10.1.0.25\tother\n# caf\xe9\n";
const MAPPED = `${OTHERS}::ffff:10.1.0.2\twww.shop.test www\n`;
const CORRECTED = `${OTHERS}10.1.0.2\twww.shop.test www\n`;

describe("a container's own line in its hosts file", () => {
  const clock = fakeClock();
  let directory: string;
  let store: DockerStore;
  let hostnames: OwnHostnames;

  function startAgent(): void {
    const stateDir = join(directory, "state");
    store = new DockerStore(files, stateDir, log);
    hostnames = new OwnHostnames({ files, clock, log, store, stateDir, findEngineRoot: () => undefined });
  }
  function locate(digit: string): string {
    const parent = join(directory, "docker/containers", digit.repeat(64));
    mkdirSync(parent, { recursive: true });
    return join(parent, "hosts");
  }
  const write = (digit: string, text: string) => writeFileSync(locate(digit), text, "latin1");
  const read = (digit: string) => readFileSync(locate(digit), "latin1");
  function joinEndpoint(): void {
    const fields = { network: ID, addresses: ["10.1.0.2/24"], mac: "", joined: true, ports: [] };
    const endpoint = { id: ID, ...fields, createdAt: Date.now() };
    store.putEndpoint(endpoint);
    hostnames.joined({ isBound: true, foreignIpam: true } as NetworkRecord, endpoint);
  }

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), "own-hostname-"));
    startAgent();
    await hostnames.setDataRoot(join(directory, "docker"));
    startAgent();
    joinEndpoint();
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  it("is corrected in place, and removed with the endpoint after a restart of the agent", () => {
    write("a", MAPPED);
    const { ino } = statSync(locate("a"));
    hostnames.correct(ID);
    expect(read("a")).to.equal(CORRECTED);
    expect(statSync(locate("a")).ino).to.equal(ino);
    startAgent();
    hostnames.left(store.endpoint(ID) as EndpointRecord);
    expect(read("a")).to.equal(OTHERS);
  });

  it("is corrected later if Docker omits its call", async () => {
    write("a", MAPPED);
    await clock.advance(1000);
    expect(read("a")).to.equal(CORRECTED);
  });

  it("is corrected although another container has the same line", () => {
    for (const digit of "abc") write(digit, MAPPED);
    hostnames.correct(ID);
    expect([..."abc"].map(read)).to.deep.equal([CORRECTED, CORRECTED, CORRECTED]);
  });

  it("stays in old files, oversized files and the targets of links", () => {
    const [oversized, target] = [MAPPED + "#".repeat(1 << 18), join(directory, "target")];
    write("a", MAPPED);
    utimesSync(locate("a"), 1000, 1000);
    write("b", oversized);
    writeFileSync(target, MAPPED, "latin1");
    symlinkSync(target, locate("c"));
    hostnames.correct(ID);
    expect([..."abc"].map(read)).to.deep.equal([MAPPED, oversized, MAPPED]);
    writeFileSync(target, CORRECTED, "latin1");
    const hostsEntries = [{ container: "c".repeat(64), line: "10.1.0.2\twww.shop.test www" }];
    hostnames.left({ ...(store.endpoint(ID) as EndpointRecord), hostsEntries });
    expect(read("c")).to.equal(CORRECTED);
  });
});
