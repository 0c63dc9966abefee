import { expect } from "chai";
import { shellSafeLinkName } from "../../../../diagnosis/agent/containers.ts";

describe("container link names in suggested commands", () => {
  it("use the interface index if the name is not shell-safe", () => {
    for (const name of ["eth0", "eth0.5", "net-1"]) expect(shellSafeLinkName({ name, index: 7 })).to.equal(name);
    for (const name of ["x;reboot", "$(reboot)", "`reboot`", "a|reboot", "-x", "\u001b[2J", "'"])
      expect(shellSafeLinkName({ name, index: 7 })).to.equal("if7");
  });
});
