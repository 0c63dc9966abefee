import { expect } from "chai";
import { catchNetError, hasErrno, ignoreErrno, messageOf, NetError, wrapError } from "../../../lib/error.ts";

describe("NetError", () => {
  it("includes the operation, cause and remedy in its message", () => {
    const tried = "add route 10.0.0.0/8";
    expect(new NetError("kernel", { tried }).message).to.equal("cannot add route 10.0.0.0/8");
    expect(new NetError("kernel", { tried, reason: "EEXIST", remedy: "remove the other" }).message).to.equal(
      "cannot add route 10.0.0.0/8: EEXIST; remove the other",
    );
  });

  it("preserves the underlying error", () => {
    const cause = new Error("deeper");
    expect(new NetError("io", { tried: "read", cause }).cause).to.equal(cause);
    expect(new NetError("io", { tried: "read" })).to.not.have.property("cause");
  });

  it("is the only error class that hasErrno matches", () => {
    const error = new NetError("kernel", { tried: "add", errno: "EEXIST" });
    expect(hasErrno(error, "EEXIST")).to.equal(true);
    expect(hasErrno(error, "ENOENT")).to.equal(false);
    expect(hasErrno(new NetError("kernel", { tried: "add" }), "EEXIST")).to.equal(false);
    expect(hasErrno(Object.assign(new Error("add"), { errno: "EEXIST" }), "EEXIST")).to.equal(false);
  });

  it("works with messageOf, like any other thrown value", () => {
    expect(messageOf(new NetError("io", { tried: "read" }))).to.equal("cannot read");
    expect(messageOf("plain text")).to.equal("plain text");
    expect(messageOf(undefined)).to.equal("undefined");
  });
});

describe("the error filters", () => {
  const missing = new NetError("not-found", { tried: "read", errno: "ENOENT" });
  const bug = new TypeError("bug");
  const throwing = (error: Error) => () => {
    throw error;
  };

  it("ignore only the listed errno names", () => {
    expect([ignoreErrno(["ENOENT"], () => 1), ignoreErrno(["ENODEV", "ENOENT"], throwing(missing))]).to.deep.equal([
      1,
      undefined,
    ]);
    expect(() => ignoreErrno(["ENODEV"], throwing(missing))).to.throw(missing);
    expect(() => ignoreErrno(["ENOENT"], throwing(bug))).to.throw(bug);
  });

  it("catch only a NetError", () => {
    expect(catchNetError(throwing(missing))).to.equal(missing);
    expect(() => catchNetError(throwing(bug))).to.throw(bug);
  });

  it("wrap only other errors", () => {
    expect(wrapError(missing, "internal", "poll")).to.equal(missing);
    expect(wrapError(bug, "internal", "poll")).to.include({
      code: "internal",
      message: "cannot poll: bug",
      cause: bug,
    });
  });
});
