import { expect } from "chai";
import { formatPortRange, mergePortRanges } from "../../../inventory/port-ranges.ts";
import type { TaskPort } from "../../../inventory/task.ts";

const port = (host: number, container: number, fields = {}): TaskPort => ({
  protocol: "udp",
  host,
  container,
  vips: [],
  ...fields,
});
const format = (...ports: TaskPort[]) => mergePortRanges(ports).map(formatPortRange).join(" ");

describe("port ranges", () => {
  it("merges consecutive ports", () => {
    expect(format(port(90, 80), port(91, 81), port(92, 82), port(94, 84))).to.equal("90-92→80-82/udp 94→84/udp");
    expect(format(port(0, 80, { host: undefined }), port(0, 81, { host: undefined }))).to.equal("80-81/udp");
  });

  it("keeps a port separate if it differs in anything but its numbers", () => {
    for (const fields of [{ container: 80 }, { protocol: "tcp" }, { name: "rtp" }, { vips: ["/a:1"] }])
      expect(mergePortRanges([port(90, 80), port(91, 81, fields)])).to.have.length(2);
  });
});
