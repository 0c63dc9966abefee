import { expect } from "chai";
import { RunningSettings } from "../../../agent/config/running-settings.ts";
import type { Feature, FeatureContext } from "../../../agent/feature.ts";
import { StateSlot } from "../../../agent/http/state-slot.ts";
import { Lifecycle } from "../../../agent/lifecycle.ts";
import type { AppliedOverlay } from "../../../cluster/networks/applied.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { startController, startTimer } from "../../../lib/scheduling/controller.ts";
import { Retries } from "../../../lib/scheduling/retries.ts";
import { Subscribers } from "../../../lib/scheduling/subscribers.ts";
import { openFake } from "../../fake-kernel/kernel.ts";
import { readConfig } from "../../support/agent/settings.ts";
import { fakeClock } from "../../support/fake-clock.ts";
import { seededRandom } from "../../support/random.ts";
import { SEED } from "../../support/seed.ts";
import { collectUncaught } from "../../support/uncaught.ts";

const log = { debug: () => {}, info: () => {}, warn: () => {}, error: () => {} };

describe("the feature lifecycle", () => {
  let calls: string[];
  beforeEach(() => {
    calls = [];
  });

  /** A feature that records its calls, and throws in the hook named by `failing`. */
  function feature(name: string, failing = ""): Feature {
    const record = (hook: string, detail = "") => {
      calls.push(`${hook} ${name} ${detail}`.trim());
      if (hook === failing) throw new Error(`${name} is broken`);
    };
    return {
      name,
      async start() {
        record("start");
        return {
          ready: () => record("ready"),
          reload: () => record("reload"),
          overlayApplied: ({ node }) => record("overlay", node),
          stateChanged: () => record("changed"),
          stop: (reason) => record("stop", reason),
        };
      },
      resources: async () => [{ what: `link ${name}`, remove: () => record("remove") }],
    };
  }

  const disabled = (name: string): Feature => ({ ...feature(name), isEnabled: () => false });

  function setUp(...features: Feature[]) {
    const clock = fakeClock();
    const retries = new Retries(clock, log);
    let text = "{}";
    const settings = new RunningSettings(() => readConfig({ text, file: "config.json", env: {} }));
    const environment = {
      config: settings.config,
      settings,
      kernel: openFake(),
      files: linuxFiles,
      log,
      clock,
      random: seededRandom(SEED),
      retries,
      isStatic: true,
    };
    const problems = () => retries.list().map(({ what, problem }) => `${what}: ${problem}`);
    const lifecycle = new Lifecycle(features, environment);
    const turn = async (value: "on" | "off") => {
      text = JSON.stringify({ canary: value });
      await lifecycle.reload();
      await new Promise(setImmediate);
    };
    return { lifecycle, clock, problems, turn };
  }

  it("starts in order, stops in reverse order, and keeps the resources of enabled features", async () => {
    const { lifecycle } = setUp(feature("a"), feature("b"));
    await lifecycle.start();
    await lifecycle.stop("leave");
    expect(calls).to.deep.equal(["start a", "start b", "ready a", "ready b", "stop b leave", "stop a leave"]);
  });

  it("lets the caller prepare for a stop before any feature is ready", async () => {
    const { lifecycle } = setUp(feature("a"), feature("b"));
    await lifecycle.start(() => calls.push("signals"));
    expect(calls).to.deep.equal(["start a", "start b", "signals", "ready a", "ready b"]);
  });

  it("rolls back a failed start and disables nothing", async () => {
    const { lifecycle } = setUp(disabled("off"), feature("a"), feature("b", "start"), feature("c"));
    expect(await lifecycle.start().catch(String)).to.include("b is broken");
    expect(calls).to.deep.equal(["start a", "start b", "stop a failed"]);
  });

  it("stops the remaining features if one fails to stop", async () => {
    const { lifecycle } = setUp(feature("a"), feature("b", "stop"));
    await lifecycle.start();
    await lifecycle.stop("restart");
    expect(calls.slice(-2)).to.deep.equal(["stop b restart", "stop a restart"]);
  });

  it("stops the remaining features if one hangs", async () => {
    const hung: Feature = { name: "b", start: async () => ({ stop: () => new Promise(() => {}) }) };
    const { lifecycle, clock } = setUp(feature("a"), hung);
    await lifecycle.start();
    await Promise.all([lifecycle.stop("restart"), clock.advance(30_000)]);
    expect(calls.at(-1)).to.equal("stop a restart");
  });

  it("reports a failed reload and reloads the remaining features", async () => {
    const { lifecycle, problems } = setUp(feature("a", "reload"), feature("b"));
    await lifecycle.start();
    await lifecycle.reload();
    expect(calls.filter((call) => call.startsWith("reload"))).to.deep.equal(["reload a", "reload b"]);
    expect(problems()).to.deep.equal(["reload a: a is broken"]);
  });

  it("removes the resources of a disabled feature before the agent exits", async () => {
    const { lifecycle } = setUp(disabled("a"));
    await lifecycle.start();
    await lifecycle.stop("restart");
    expect(calls).to.deep.equal(["remove a"]);
  });

  it("reports a resource that is in use, and removes it once it is unused", async () => {
    let usage: { inUse?: string } = { inUse: "1 container" };
    const resources = async () => [{ what: "link a", ...usage, remove: () => void calls.push("remove a") }];
    const { lifecycle, clock, problems } = setUp({ ...disabled("a"), resources });
    await lifecycle.start();
    await clock.advance(5000);
    expect(problems()).to.deep.equal(["disable a: link a still exists (1 container)"]);
    expect(calls).to.deep.equal([]);
    usage = {};
    await clock.advance(60_000);
    expect(problems()).to.deep.equal([]);
    expect(calls).to.deep.equal(["remove a"]);
  });

  describe("with a live setting", () => {
    const live = (overrides: Partial<Feature> = {}): Feature => ({
      ...feature("a"),
      isEnabled: (config) => config.canary === "on",
      isOptional: true,
      ...overrides,
    });
    const takeTransitions = () => calls.splice(0).filter((call) => !/^(changed|reload)/.test(call));

    it("stops, cleans up and starts a feature again, which keeps its place in the order", async () => {
      const { lifecycle, turn } = setUp(live(), feature("b"));
      await lifecycle.start();
      takeTransitions();
      for (const value of ["off", "off", "on", "on"] as const) await turn(value);
      expect(takeTransitions()).to.deep.equal(["stop a disabled", "remove a", "start a", "ready a"]);
      await lifecycle.stop("restart");
      expect(takeTransitions()).to.deep.equal(["stop b restart", "stop a restart"]);
    });

    it("does not start a feature while its resources are being removed", async () => {
      const removal = Promise.withResolvers<void>();
      const { lifecycle, turn } = setUp(live({ disable: () => removal.promise }));
      await lifecycle.start();
      takeTransitions();
      for (const value of ["off", "on", "off", "on"] as const) await turn(value);
      expect(takeTransitions()).to.deep.equal(["stop a disabled"]);
      removal.resolve();
      await new Promise(setImmediate);
      expect(takeTransitions()).to.deep.equal(["start a", "ready a"]);
    });

    it("stops a feature that was still starting at shutdown", async () => {
      let loading = Promise.withResolvers<void>();
      const start = (context: FeatureContext) => loading.promise.then(() => feature("a").start(context));
      const { lifecycle, turn } = setUp(live({ start }));
      loading.resolve();
      await lifecycle.start();
      await turn("off");
      loading = Promise.withResolvers();
      await turn("on");
      takeTransitions();
      const stopping = lifecycle.stop("restart");
      loading.resolve();
      await stopping;
      expect(takeTransitions()).to.deep.equal(["start a", "stop a restart"]);
    });

    it("runs without an optional feature that fails, and reports it until it is disabled", async () => {
      const { lifecycle, clock, problems, turn } = setUp(live({ start: feature("a", "start").start }), feature("b"));
      await lifecycle.start();
      await new Promise(setImmediate);
      expect(takeTransitions()).to.include("ready b");
      await clock.advance(1000);
      expect([takeTransitions(), problems()]).to.deep.equal([["start a"], ["enable a: a is broken"]]);
      await turn("off");
      expect(problems()).to.deep.equal([]);
    });

    it("starts a feature after its needs, and stops it before them", async () => {
      const need = live({});
      const { lifecycle, turn } = setUp({ ...feature("b"), needs: [need] }, need);
      const takeOrder = () => calls.splice(0).filter((call) => /^(start|stop)/.test(call));
      await lifecycle.start();
      expect(takeOrder()).to.deep.equal(["start a", "start b"]);
      await turn("off");
      expect(takeOrder()).to.deep.equal(["stop b disabled", "stop a disabled"]);
      await turn("on");
      expect(takeOrder()).to.deep.equal(["start a", "start b"]);
    });

    it("reports a failing timer, and ends the timers, loops and state of a stopped feature", async () => {
      const slot = new StateSlot<string>("unit");
      let [state, isBroken] = [{}, true];
      const start = async (context: FeatureContext) => {
        state = context.state;
        startTimer(context.clock, "timer", 1000, () => {
          calls.push("tick");
          if (isBroken) throw new Error("no space");
        });
        startController(context.clock, {
          name: "reconciler",
          run: () => void calls.push("pass"),
          pace: 1000,
          minGapMs: 0,
        });
        return { state: slot.provide(() => "running") };
      };
      const { lifecycle, clock, problems, turn } = setUp(live({ start }));
      await lifecycle.start();
      for (isBroken of [true, false, true]) {
        await clock.advance(1000);
        expect(problems()).to.deep.equal(isBroken ? ["run the periodic work of feature a: no space"] : []);
      }
      expect(takeTransitions()).to.include.members(["tick", "pass"]);
      expect(slot.read(state)).to.equal("running");
      await turn("off");
      await clock.advance(5000);
      expect([takeTransitions(), problems(), slot.read(state)]).to.deep.equal([["remove a"], [], undefined]);
    });
  });

  describe("after a subscriber has thrown", () => {
    const updates = new Subscribers();
    let context: FeatureContext;
    const takeTransitions = () => calls.splice(0).filter((call) => /^(start|stop|remove|overlay)/.test(call));

    /** An optional feature that runs only because it is busy, and fails on every update. */
    const subscriber: Feature = {
      ...feature("a"),
      isOptional: true,
      isEnabled: () => false,
      hasLeftovers: () => true,
      async start(given) {
        context = given;
        given.own(updates.add(() => expect.fail("broken"), given.clock));
        return { ...(await feature("a").start(given)), isBusy: () => true };
      },
    };

    afterEach(() => updates.clear());

    it("restarts an optional feature with backoff, keeps its resources, and reports it until then", async () => {
      const { lifecycle, clock, problems } = setUp(subscriber, feature("b"));
      await lifecycle.start();
      takeTransitions();
      for (const delayMs of [100, 200]) {
        updates.notify();
        updates.notify();
        await clock.advance(delayMs - 1);
        expect([takeTransitions(), problems()]).to.deep.equal([[], ["apply an update in feature a: broken"]]);
        await clock.advance(1);
        await new Promise(setImmediate);
        expect([takeTransitions(), problems()]).to.deep.equal([["stop a restart", "start a"], []]);
      }
    });

    it("abandons the restart when the agent stops", async () => {
      const { lifecycle, clock } = setUp(subscriber);
      await lifecycle.start();
      takeTransitions();
      updates.notify();
      await lifecycle.stop("leave");
      expect([takeTransitions(), clock.pending()]).to.deep.equal([["stop a leave"], 0]);
    });

    it("raises an uncaught error if the feature is required or needed, and still calls the other hooks", async () => {
      const needing = { ...feature("c"), needs: [subscriber] };
      const { lifecycle, clock } = setUp(subscriber, feature("b", "overlay"), needing);
      await lifecycle.start();
      takeTransitions();
      const errors = await collectUncaught(() => {
        updates.notify();
        context.announce("overlayApplied", { node: "n1" } as AppliedOverlay);
      });
      await clock.advance(1000);
      expect(errors).to.deep.equal(["broken", "b is broken"]);
      expect(takeTransitions()).to.deep.equal(["overlay a n1", "overlay b n1", "overlay c n1"]);
    });
  });

  it("rejects needs that form a cycle or are not in the list", () => {
    const needs: Feature[] = [];
    const a = { ...feature("a"), needs };
    const b = { ...feature("b"), needs: [a] };
    expect(() => setUp(b)).to.throw("feature b needs a, which is not in the list");
    needs.push(b);
    expect(() => setUp(a, b)).to.throw("the features form a cycle: a needs b needs a");
  });

  it("runs a feature while it is in use or busy, and starts it for leftovers and on demand", async () => {
    let [isInUse, isBusy] = [false, true];
    let context!: FeatureContext;
    const lazy: Feature = {
      ...feature("a"),
      isInUse: () => isInUse,
      hasLeftovers: () => true,
      async start(given) {
        context = given;
        return { isBusy: () => isBusy };
      },
    };
    const runsWith = async (...values: [boolean, boolean]) => {
      [isInUse, isBusy] = values;
      context.notifyStateChanged();
      await new Promise(setImmediate);
      return context.find(lazy) !== undefined;
    };
    const { lifecycle } = setUp(lazy);
    await lifecycle.start();
    expect([await runsWith(false, true), await runsWith(false, false), await runsWith(true, false)]).to.deep.equal([
      true,
      false,
      true,
    ]);
    expect([await runsWith(false, false), await runsWith(false, true)]).to.deep.equal([false, false]);
    expect(await context.demand(lazy)).to.equal(context.get(lazy));
    await lifecycle.stop("restart");
    expect(await context.demand(lazy).catch(String)).to.include("the agent is stopping");
  });

  it("replays only the latest announcement to a feature that a setting turns on", async () => {
    const start = async (context: FeatureContext) => ({
      ready() {
        for (const node of ["n1", "n2"]) context.announce("overlayApplied", { node } as AppliedOverlay);
      },
      announced: () => void calls.push("announced"),
    });
    const late: Feature = { ...feature("late"), isEnabled: (config) => config.canary === "off" };
    const { lifecycle, turn } = setUp({ name: "source", start }, late);
    await lifecycle.start();
    await turn("off");
    const notifications = calls.filter((call) => /^(overlay|announced)/.test(call));
    expect(notifications).to.deep.equal(["announced", "announced", "overlay late n2"]);
  });

  it("replays the overlay to features that start later, and does not notify stopped features", async () => {
    const start = async (context: FeatureContext) => {
      context.announce("overlayApplied", { node: "n1" } as AppliedOverlay);
      return { stop: context.notifyStateChanged };
    };
    const { lifecycle } = setUp(feature("a"), { name: "overlay", start }, feature("b"));
    await lifecycle.start();
    await lifecycle.stop("restart");
    const notifications = calls.filter((call) => /^(overlay|changed)/.test(call));
    expect(notifications).to.deep.equal(["overlay a n1", "overlay b n1", "changed a"]);
  });
});
