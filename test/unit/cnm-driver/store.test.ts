import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import * as fc from "fast-check";
import type { EndpointRecord } from "../../../cnm-driver/record.ts";
import { DockerStore } from "../../../cnm-driver/store.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";

const RECORD: EndpointRecord = {
  id: "e".repeat(64),
  network: "1".repeat(64),
  addresses: ["9.0.1.130/25"],
  mac: "02:42:09:00:01:82",
  joined: true,
  ports: [{ protocol: "tcp", hostPort: 8080, containerPort: 80 }],
  createdAt: 1,
};

describe("the records of Docker networks and endpoints", () => {
  let directory: string;
  let problems: string[];

  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), "docker-store-"));
    problems = [];
  });
  afterEach(() => rmSync(directory, { recursive: true }));

  const open = () => {
    const note = (_event: string, fields: object = {}) => void problems.push(JSON.stringify(fields));
    return new DockerStore(linuxFiles, directory, { debug: note, info: note, warn: note, error: note });
  };
  const file = () => join(directory, `endpoint-${RECORD.id}.json`);

  it("persist across restarts until removed", () => {
    open().putEndpoint(RECORD);
    const store = open();
    expect(store.endpoint(RECORD.id)).to.deep.equal(RECORD);
    expect(store.endpoints("0".repeat(64))).to.deep.equal([]);
    store.removeEndpoint(RECORD.id);
    expect(open().endpoints()).to.deep.equal([]);
  });

  it("leave no temporary file after an interrupted write", () => {
    open().putEndpoint(RECORD);
    writeFileSync(`${file()}.4711.tmp`, "{");
    writeFileSync(join(directory, "notes.tmp"), "an operator's own");
    expect(open().endpoint(RECORD.id)).to.deep.equal(RECORD);
    expect(readdirSync(directory).sort()).to.deep.equal([`endpoint-${RECORD.id}.json`, "notes.tmp"]);
  });

  it("are quarantined if corrupted", async () => {
    open().putEndpoint(RECORD);
    const bytes = readFileSync(file());
    await fc.assert(
      fc.property(fc.nat(bytes.length - 2), fc.integer({ min: 1, max: 255 }), (at, change) => {
        const damaged = Uint8Array.from(bytes, (byte, index) => (index === at ? byte ^ change : byte));
        writeFileSync(file(), damaged);
        const found = open().endpoint(RECORD.id);
        if (found !== undefined) expect(found).to.deep.equal(RECORD);
        else expect(readFileSync(`${file()}.damaged`)).to.deep.equal(Buffer.from(damaged));
      }),
      { numRuns: 200 },
    );
  });

  it("are quarantined with a reason if their version is unsupported", () => {
    writeFileSync(file(), JSON.stringify({ version: 2, sha256: "", content: RECORD }));
    expect(open().endpoints()).to.deep.equal([]);
    expect(problems.join()).to.include("the record has format version 2, expected 1");
    expect(readdirSync(directory)).to.deep.equal([`endpoint-${RECORD.id}.json.damaged`]);
  });
});
