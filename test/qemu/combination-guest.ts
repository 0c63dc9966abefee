import { MAX_UPTIME_MS } from "../hosts/host.ts";
import type { Choices } from "../support/combination/draw.ts";
import { declareCombinations } from "../support/combination/suite.ts";
import { runGuestSuites } from "./guest-mocha.ts";

// The program that combination.test.ts bundles and runs in the virtual machine.

/** The few seeds that emulation has time for use the features that the test machine's kernel may lack. */
const CHOICES: Choices = {
  runtimes: ["cni"],
  dataPlanes: ["nftables", "socket", "ipvs"],
  uplinks: ["bond", "vlan", "vlan on bond"],
  initialModes: ["required"],
  hasLayer7: false,
  slowdown: 12,
};

runGuestSuites(() => {
  describe("combinations of features and events", function () {
    this.timeout(MAX_UPTIME_MS);
    declareCombinations({ count: CHOICES.uplinks.length, findChoices: () => CHOICES });
  });
});
