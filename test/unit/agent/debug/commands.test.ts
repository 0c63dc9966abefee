import { expect } from "chai";
import { renderPlain } from "../../../../agent/cli/lines.ts";
import { formatControllers } from "../../../../agent/debug/commands.ts";
import type { ControllerList } from "../../../../agent/debug/controllers.ts";
import { CONTROLLER_STATE, debugFeature } from "../../../../agent/debug/feature.ts";
import type { Api } from "../../../../agent/http/server.ts";
import type { ApiState } from "../../../../agent/http/state.ts";
import { listControllers, startController } from "../../../../lib/scheduling/controller.ts";
import { sampleState } from "../../../support/agent/api-state.ts";
import { runCommand } from "../../../support/agent/command-line.ts";
import { sampleApi } from "../../../support/agent/sample-api.ts";
import { fakeClock } from "../../../support/fake-clock.ts";

describe("dcos-net debug controllers", () => {
  let state: ApiState;
  let api: Api;
  const run = (...args: string[]) => runCommand(["debug", "controllers", ...args, "--api", `127.0.0.1:${api.port}`]);

  async function readAs(hasWriteAccess: boolean): Promise<ControllerList> {
    const caller = { name: "user", hasWriteAccess: () => hasWriteAccess };
    const [route] = debugFeature.routes?.(state, undefined as never) ?? [];
    const response = await route?.answer({ name: "", query: new URLSearchParams(), body: undefined, caller });
    return response?.body as ControllerList;
  }

  before(async () => {
    state = sampleState().state;
    const clock = fakeClock(state.now() - 4000);
    const fail = () => expect.fail("rejected:\npassword hunter2");
    startController(clock, { name: "sweep", pace: 60_000, run() {} });
    startController(clock, { name: "login", pace: 10_000, minGapMs: 10_000, run: fail });
    startController(clock, { name: "slow", pace: 10_000, minGapMs: 0, run: () => new Promise(() => {}) });
    await clock.advance(4000);
    Object.assign(
      state,
      CONTROLLER_STATE.provide(() => listControllers(clock)),
    );
    api = await sampleApi(state);
  });

  after(() => api.stop());

  it("prints a table, or JSON", async () => {
    const { status, output } = await run();
    expect([status, output.split("\n").length]).to.deep.equal([0, 4]);
    const { controllers } = JSON.parse((await run("--json")).output) as ControllerList;
    expect(controllers.map(({ name, failures }) => `${name} ${failures}`)).to.deep.equal([
      "login 1",
      "slow 0",
      "sweep 0",
    ]);
  });

  it("shows the last run, its duration, the next run and the last error", async () => {
    expect(renderPlain(formatControllers(await readAs(true)))).to.deep.equal([
      "FEATURE  NAME   RUNS  FAILURES  LAST RUN          DURATION  NEXT RUN  LAST ERROR",
      "agent    login     1         1  4 s ago             0.0 ms  in 6 s    4 s ago: rejected: password hunter2",
      "agent    slow      0         0  4 s ago, running         -  -         -",
      "agent    sweep     0         0  -                        -  in 56 s   -",
    ]);
  });

  it("withholds error messages from a caller without write access", async () => {
    const list = await readAs(false);
    expect(JSON.stringify(list)).to.not.include("hunter2");
    expect(renderPlain(formatControllers(list))[1]).to.include("4 s ago: (the message requires write access)");
  });
});
