import { expect } from "chai";
import { CniSource, MAX_RELEASED_RECORDS, POLL_INTERVAL_MS } from "../../../../../inventory/adapters/cni/source.ts";
import type { ContainerRecord } from "../../../../../lib/host/container-records.ts";
import type { Files } from "../../../../../lib/storage/files.ts";
import { FakeDisk } from "../../../../fake-kernel/files.ts";
import { RecordingSink } from "../../../../support/cluster/facts-sink.ts";
import { allocationRecord, OLD_ALLOCATION } from "../../../../support/cluster/nomad.ts";
import { type FakeClock, fakeClock } from "../../../../support/fake-clock.ts";

const DIRECTORY = "/run/containers";
const LINKS = "/proc/sys/net/ipv4/conf";

describe("the CNI source", () => {
  let files: Files;
  let clock: FakeClock;
  let sink: RecordingSink;
  let source: CniSource;
  let allocations: readonly ContainerRecord[] = [];
  let notify = (): void => {};

  beforeEach(() => {
    [files, clock, sink] = [new FakeDisk().files(), fakeClock(), new RecordingSink()];
    files.makeDirectory(`${DIRECTORY}/released`);
    const watch = (_path: string, onChange: () => void) => {
      notify = onChange;
      return () => {};
    };
    const onAllocations = (records: readonly ContainerRecord[]): void => {
      allocations = records;
    };
    source = new CniSource({ directory: DIRECTORY, files, watch, onAllocations, clock, random: () => 0.5 });
    source.start(sink);
  });
  afterEach(() => source.stop());

  function add(id: string, overlay: string): void {
    const link = `veth${id}${overlay}`;
    const record: ContainerRecord = {
      id,
      name: id,
      overlay,
      network: overlay,
      addresses: ["9.0.0.2"],
      aliases: [],
      link,
    };
    files.makeDirectory(`${LINKS}/${link}`);
    files.replace(`${DIRECTORY}/${id}-${overlay}@0.json`, JSON.stringify(record));
  }

  async function scan(): Promise<Record<string, unknown[]>> {
    notify();
    await clock.advance(10);
    return Object.fromEntries(
      [...sink.endpoints.values()].map(({ name, networks }) => [name, networks.map(({ overlay }) => overlay)]),
    );
  }

  it("reports one endpoint for all networks of a container", async () => {
    expect([await scan(), sink.calls, source.isIdle]).to.deep.equal([{}, ["replace"], true]);
    add("web", "shop");
    add("web", "blog");
    add("db", "shop");
    expect(await scan()).to.deep.equal({ web: ["blog", "shop"], db: ["shop"] });
    files.remove(`${DIRECTORY}/web-blog@0.json`);
    files.remove(`${DIRECTORY}/db-shop@0.json`);
    expect([await scan(), source.isIdle]).to.deep.equal([{ web: ["shop"] }, false]);
  });

  it("passes on a Nomad allocation while it has a link, and gives it no short name", async () => {
    const record = allocationRecord(OLD_ALLOCATION, "9.0.0.2");
    files.makeDirectory(`${LINKS}/${record.link}`);
    files.replace(`${DIRECTORY}/a@0.record`, JSON.stringify(record));
    expect([await scan(), allocations]).to.deep.equal([{}, [record]]);
    files.replace(`${DIRECTORY}/a@0.record`, JSON.stringify({ ...record, link: "gone" }));
    expect([await scan(), allocations]).to.deep.equal([{}, []]);
  });

  it("reports a single-host network, a network without names and a namespace", async () => {
    const network = { network: "back", addresses: ["10.91.0.2"], aliases: [], isUnnamed: true };
    files.makeDirectory(`${LINKS}/veth1`);
    files.replace(
      `${DIRECTORY}/a@0.record`,
      JSON.stringify({ id: "a", name: "db", group: "shop", link: "veth1", ...network }),
    );
    await scan();
    expect([...sink.endpoints.values()]).to.deep.equal([
      { id: "cni.a", name: "db", group: "shop", networks: [network] },
    ]);
  });

  it("never reports a record without a link, and releases the record later", async () => {
    add("old", "shop");
    add("web", "shop");
    files.removeDirectory(`${LINKS}/vetholdshop`);
    expect(await scan()).to.deep.equal({ web: ["shop"] });
    files.removeDirectory(`${LINKS}/vethwebshop`);
    await clock.advance(POLL_INTERVAL_MS);
    expect(sink.endpoints.size).to.equal(0);
    await clock.advance(POLL_INTERVAL_MS);
    expect(files.list(DIRECTORY)).to.deep.equal(["released"]);
    expect(files.list(`${DIRECTORY}/released`)).to.have.members(["old-shop.json", "web-shop.json"]);
  });

  it("reports an invalid record until it is deleted, and still reports the others", async () => {
    add("web", "shop");
    files.write(`${DIRECTORY}/bad.json`, '{"id": 7}');
    expect(await scan()).to.deep.equal({ web: ["shop"] });
    expect(sink.rest).to.contain(`${DIRECTORY}/bad.json`);
    files.remove(`${DIRECTORY}/bad.json`);
    await scan();
    expect(sink.rest).to.equal(undefined);
  });

  it("keeps only the newest released records", async () => {
    for (let index = 0; index <= MAX_RELEASED_RECORDS; index++) {
      files.write(`${DIRECTORY}/released/${index}.json`, "{}");
      files.touch(`${DIRECTORY}/released/${index}.json`, BigInt(index));
    }
    await scan();
    const kept = files.list(`${DIRECTORY}/released`).map((name) => Number.parseInt(name, 10));
    expect([kept.length, Math.min(...kept)]).to.deep.equal([MAX_RELEASED_RECORDS / 2, MAX_RELEASED_RECORDS / 2 + 1]);
  });
});
