import { expect } from "chai";
import { needsRoot } from "../support/needs-root.ts";
import { runWireguardCase, WIREGUARD_CASES } from "../support/overlay/encryption/wireguard-cases.ts";

describe("a WireGuard device on this machine", () => {
  before(needsRoot);

  for (const title of Object.keys(WIREGUARD_CASES)) {
    it(title, async () => expect(await runWireguardCase(title)).to.be.oneOf(["kernel", "wireguard-go"]));
  }
});
