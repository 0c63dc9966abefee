import { expect } from "chai";
import { formatFailure } from "../../../cli/failure.ts";
import { NetError } from "../../../lib/error.ts";

describe("a failed command", () => {
  const details = { tried: "write /var/lib/dcos-net/tokens", reason: "ENOSPC" };

  it("suggests a fix for a full disk", () => {
    expect(formatFailure(new NetError("io", details))).to.equal(
      "dcos-net: cannot write /var/lib/dcos-net/tokens: ENOSPC; free some space, or make the file system writable",
    );
  });

  it("keeps the error's own suggestion", () => {
    expect(formatFailure(new NetError("io", { ...details, remedy: "use another node" }))).to.equal(
      "dcos-net: cannot write /var/lib/dcos-net/tokens: ENOSPC; use another node",
    );
  });
});
