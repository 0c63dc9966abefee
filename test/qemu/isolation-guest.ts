import { release } from "node:os";
import Mocha from "mocha";
import { openIpvsDataplane } from "../../l4lb/dataplanes/ipvs.ts";
import { isolationVipSuite } from "../support/isolation-vips.ts";
import { seededRandom } from "../support/random.ts";
import { SEED } from "../support/seed.ts";
import { TEST_LIMIT_MS } from "../support/wait.ts";

// The program that isolation.test.ts bundles and runs in the virtual machine.

const mocha = new Mocha({ timeout: TEST_LIMIT_MS, reporter: Mocha.reporters.Spec, color: false });
// Defines `describe` and `it`, as mocha does before it loads a file.
mocha.suite.emit("pre-require", globalThis, "", mocha);
describe("IPVS", () => {
  isolationVipSuite({
    kind: "ipvs",
    open: (node) => ({ plane: openIpvsDataplane(node, { release: release(), random: seededRandom(SEED) }) }),
  });
});
mocha.run((failures) => process.exit(failures === 0 ? 0 : 1));
