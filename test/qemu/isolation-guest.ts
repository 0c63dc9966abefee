import { release } from "node:os";
import Mocha from "mocha";
import { openIpvsDataplane } from "../../l4lb/dataplanes/ipvs.ts";
import { type IsolationHarness, isolationVipSuite } from "../support/isolation-vips.ts";
import { policyVipSuite } from "../support/policy-vips.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { describeVips } from "../support/vip-behaviour.ts";
import { isExclusiveInSuite, sharedAddressCases } from "../support/vip-shared-address.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";

// The program that isolation.test.ts bundles and runs in the virtual machine.

const mocha = new Mocha({ timeout: TEST_LIMIT_MS, reporter: Mocha.reporters.Spec, color: false });
// Defines `describe` and `it`, as mocha does before it loads a file.
mocha.suite.emit("pre-require", globalThis, "", mocha);
const harness: IsolationHarness = {
  kind: "ipvs",
  open: (node) => ({ plane: openIpvsDataplane(node, { release: release(), random: seededRandom(SEED) }) }),
};
describe("IPVS and isolated overlays", () => isolationVipSuite(harness));
describe("IPVS and network policy", () => policyVipSuite(harness));
describeVips(
  {
    name: "IPVS with nftables",
    unavailable: () => undefined,
    open: (node) =>
      openIpvsDataplane(node, { release: release(), random: seededRandom(SEED), isExclusive: isExclusiveInSuite }),
    // Only the cases that this suite omits use these.
    damages: [],
    foreign: { make() {}, look: () => "" },
    left: () => "",
  },
  sharedAddressCases,
);
mocha.run((failures) => process.exit(failures === 0 ? 0 : 1));
