import { expect } from "chai";
import { parseZooKeeperUrl, withDcosMasters } from "../../../../cluster/allocation/zookeeper-url.ts";
import { DcosMasterList } from "../../../../cluster/dcos/master-list.ts";
import { deriveClusterAddresses } from "../../../../dns/cluster-addresses.ts";
import { generateRecords } from "../../../../dns/naming.ts";
import { formatRecordData } from "../../../../dns/record.ts";
import { FactView } from "../../../../facts/view.ts";
import { listMesosMasterUrls } from "../../../../inventory/adapters/mesos/create.ts";
import { Retries } from "../../../../lib/scheduling/retries.ts";
import { FakeDisk } from "../../../fake-kernel/files.ts";
import { SILENT_LOG } from "../../../support/cluster/definition.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

function create(readExhibitor: () => Promise<string[]>, files = new FakeDisk().files(), masters = "") {
  const clock = fakeClock();
  const retries = new Retries(clock, SILENT_LOG);
  const config = { dcos_masters: masters, dcos_exhibitor: "http://exhibitor/status", state_dir: "/state" };
  const list = new DcosMasterList({ config, readExhibitor, files, clock, retries, log: SILENT_LOG });
  return { list, clock, files, retries, config };
}

const outage = (): Promise<string[]> => Promise.reject(new Error("refused"));

describe("DcosMasterList", () => {
  it("names all masters in the order of the list, without any node fact", () => {
    const { list } = create(outage, undefined, "10.0.0.3, 10.0.0.1,10.0.0.2");
    const options = { node: "n", publicAddresses: [], dcosMasters: () => list.addresses };
    const cluster = deriveClusterAddresses(new FactView().snapshot(), options);
    const records = generateRecords({ kind: "cluster", cluster });
    const hosts = (prefix: string) =>
      records.flatMap(({ name, data }) => (name.startsWith(prefix) ? formatRecordData(data).at(-1) : [])).join("");
    expect([hosts("zk-"), hosts("master.")]).to.deep.equal(["31231", "312"]);
  });

  it("rejects a master that is not an IPv4 address", () => {
    expect(() => create(outage, undefined, "10.0.0.1,master")).to.throw('"master" is not an IPv4 address');
  });

  it("follows Exhibitor, and keeps the last list through an outage and a restart", async () => {
    let read = async () => ["10.0.0.1"];
    const { list, clock, files, retries } = create(() => read());
    await list.start();
    const changes = [list.addresses];
    list.subscribe(() => changes.push(list.addresses));
    read = async () => ["10.0.0.5", "10.0.0.4"];
    await clock.advance(61_000);
    read = outage;
    await clock.advance(40_000);
    expect(retries.list()).to.deep.equal([]);
    await clock.advance(30_000);
    expect(retries.list()).to.have.length(1);
    await list.stop();
    expect(changes).to.deep.equal([["10.0.0.1"], ["10.0.0.5", "10.0.0.4"]]);
    const restarted = create(() => new Promise(() => {}), files).list;
    await restarted.start();
    expect(restarted.addresses).to.deep.equal(["10.0.0.5", "10.0.0.4"]);
  });

  it("applies a reloaded static list, and discards a late response from Exhibitor", async () => {
    const response = Promise.withResolvers<string[]>();
    const { list, clock, config } = create(() => response.promise);
    void list.start();
    config.dcos_masters = "10.0.0.7";
    list.reload();
    response.resolve(["10.0.0.1"]);
    await clock.advance(60_000);
    expect(list.addresses).to.deep.equal(["10.0.0.7"]);
  });

  it("reports at once if no list is known, and ignores a damaged file", async () => {
    const files = new FakeDisk().files();
    files.makeDirectory("/state", 0o700);
    files.create("/state/dcos-masters.json", "[1", 0o644);
    const { list, retries } = create(outage, files);
    await list.start();
    expect(list.addresses).to.deep.equal([]);
    expect(retries.list()[0]?.impact).to.contain("zk-1.zk");
  });

  it("replaces the DC/OS names of the masters in ZooKeeper and Mesos URLs", () => {
    const masters = ["10.0.0.1", "10.0.0.2"];
    const url = parseZooKeeperUrl("zk://u:p@zk-1.zk,zk-2.zk:2181,other:1/dcos-net");
    expect(withDcosMasters(url, masters)).to.deep.equal({
      ...url,
      servers: ["10.0.0.1:2181", "10.0.0.2:2181", "other:1"],
    });
    expect(withDcosMasters(url, [])).to.deep.equal(url);
    const urls = (mesos_master: string) => listMesosMasterUrls({ mesos_master, mesos_scheme: "https" }, masters);
    expect(urls("")).to.deep.equal(["https://10.0.0.1:5050", "https://10.0.0.2:5050"]);
    expect(urls("http://master.dcos.thisdcos.directory:1")).to.deep.equal(["http://10.0.0.1:1", "http://10.0.0.2:1"]);
    expect(urls("http://proxy:1")).to.deep.equal(["http://proxy:1"]);
  });
});
