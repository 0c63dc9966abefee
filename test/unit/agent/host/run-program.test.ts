import { expect } from "chai";
import { PROGRAM_TIMEOUT_MS, runProgram } from "../../../../agent/host/run-program.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("running a program", () => {
  it("returns the exit status and the error output", async () => {
    expect(await runProgram(["sh", "-c", "echo failed >&2; exit 3"])).to.deep.equal({ status: 3, stderr: "failed\n" });
  });

  it("reports a program that misses the deadline", async () => {
    const clock = fakeClock();
    const result = runProgram(["sleep", "3600"], { clock });
    await clock.advance(PROGRAM_TIMEOUT_MS);
    expect(await result).to.deep.equal({ status: 124, stderr: "sleep did not finish within 240 s" });
  });
});
