import { expect } from "chai";
import { linkWord } from "../../../../agent/diagnosis/containers.ts";

describe("the name of a container's link, in commands that people paste", () => {
  it("is its number where the name would be more than one word for a shell", () => {
    for (const name of ["eth0", "eth0.5", "net-1"]) expect(linkWord({ name, index: 7 })).to.equal(name);
    for (const name of ["x;reboot", "$(reboot)", "`reboot`", "a|reboot", "-x", "\u001b[2J", "'"])
      expect(linkWord({ name, index: 7 })).to.equal("if7");
  });
});
