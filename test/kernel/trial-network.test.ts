import { expect } from "chai";
import { withSelfTest } from "../../agent/l4lb/trial.ts";
import { preflight } from "../../bin/preflight.ts";
import { ScratchNamespaces } from "../../host/trial-network.ts";
import type { Kernel } from "../../kernel/kernel.ts";
import { openLinux } from "../../kernel/linux.ts";
import { chooseDataplane } from "../../l4lb/choose-dataplane.ts";
import { openNftablesDataplane } from "../../l4lb/dataplanes/nftables.ts";
import { systemClock } from "../../lib/clock.ts";
import { needsRoot } from "../support/needs-root.ts";

describe("probes with real packets", () => {
  before(needsRoot);

  it("detect every feature that preflight requires on this machine", () => {
    expect(preflight(openLinux()).filter(({ required, works }) => required && !works)).to.deep.equal([]);
  });

  it("make `auto` skip a data plane that installs but forwards no traffic", () => {
    const openWorkingDataplane = (kernel: Kernel) => openNftablesDataplane(kernel, systemClock);
    const idle = (kernel: Kernel) => Object.assign(openWorkingDataplane(kernel), { apply: () => [undefined] });
    const reasonWith = (first: typeof openWorkingDataplane) => {
      using scratch = new ScratchNamespaces(openLinux());
      const openers = withSelfTest(
        new Map([
          ["nftables", first],
          ["ipvs", openWorkingDataplane],
        ]),
      );
      const { dataplane, reason } = chooseDataplane(openers, scratch.namespace().kernel, "auto");
      dataplane.close();
      return reason;
    };
    expect(reasonWith(openWorkingDataplane)).to.not.include("unavailable");
    expect(reasonWith(idle)).to.match(/nftables is unavailable: .*a test connection failed/);
  });
});
