import { openNftablesDataplane } from "../../l4lb/dataplanes/nftables.ts";
import { openSocketDataplane } from "../../l4lb/dataplanes/socket.ts";
import { systemClock } from "../../lib/clock.ts";
import { bpfSandboxUnavailable, openBpfSandbox } from "../support/bpf-sandbox.ts";
import { isolationVipSuite } from "../support/isolation-vips.ts";
import { needsRoot, skipBecause } from "../support/needs-root.ts";

describe("virtual IPs of the nftables data plane and isolated overlays", () => {
  isolationVipSuite({
    kind: "nftables",
    check: (context) => needsRoot.call(context),
    open: (node) => ({ plane: openNftablesDataplane(node, systemClock) }),
  });
});

describe("virtual IPs of the socket data plane and isolated overlays", () => {
  isolationVipSuite({
    kind: "socket",
    check(context) {
      needsRoot.call(context);
      const reason = bpfSandboxUnavailable();
      if (reason !== undefined) skipBecause(context, reason);
    },
    open() {
      const sandbox = openBpfSandbox();
      return { plane: openSocketDataplane(sandbox), cgroup: sandbox.cgroup, close: () => sandbox.close() };
    },
  });
});
