import { expect } from "chai";
import { Events } from "../../../../agent/http/events.ts";
import { HttpError } from "../../../../agent/http/http-error.ts";
import { createLoopDelayHistogram } from "../../../../agent/http/loop-delay.ts";
import { createMetricsPage } from "../../../../agent/http/metrics.ts";
import type { Route } from "../../../../agent/http/route.ts";
import { routes } from "../../../../agent/http/routes.ts";
import { startApi } from "../../../../agent/http/server.ts";
import { RequestCounter } from "../../../../agent/http/traffic.ts";
import { FEATURES } from "../../../../cli/features.ts";
import { PART_KINDS } from "../../../../history/previous-release/facts.ts";
import { systemClock } from "../../../../lib/clock.ts";
import { NetError } from "../../../../lib/error.ts";
import { createJsonLog } from "../../../../lib/log.ts";
import { ANYONE, NOW, ROOT, type SampleState, sampleState } from "../../../support/agent/api-state.ts";
import { METRICS } from "../../../support/agent/features.ts";
import { nodeFact, sampleTask, taskFact } from "../../../support/cluster/facts.ts";
import { type FakeClock, fakeClock } from "../../../support/fake-clock.ts";

interface Event {
  readonly watch: string;
  readonly at: number;
  readonly status: number;
  readonly body: Record<string, unknown>;
}

/** The subset of a stream reader that these tests use. */
interface Reader {
  read(): Promise<{ readonly value?: Uint8Array | undefined }>;
  cancel(): Promise<void>;
}

/** Parses the events in a chunk. */
function eventsOf(piece: Uint8Array | undefined): Event[] {
  const text = new TextDecoder().decode(piece);
  return [...text.matchAll(/^data: (.*)$/gm)].map(([, data = ""]) => JSON.parse(data) as Event);
}

describe("event streams", () => {
  let sample: SampleState;
  let clock: FakeClock;
  let events: Events;
  let all: readonly Route[];

  beforeEach(() => {
    sample = sampleState();
    clock = fakeClock();
    events = new Events({ state: sample.state, clock, onIdle: () => {} });
    all = routes(
      FEATURES,
      sample.state,
      createMetricsPage(METRICS, {
        state: sample.state,
        traffic: new RequestCounter(),
        loopDelays: createLoopDelayHistogram(),
      }),
      events,
    );
  });

  function open(...watch: readonly string[]): Reader {
    const { body } = events.answer(
      new URLSearchParams(watch.map((path): [string, string] => ["watch", path])),
      all,
      ROOT,
    );
    return (body as ReadableStream<Uint8Array>).getReader() as Reader;
  }

  /** Returns the data that arrives within `ms`. */
  async function next(reader: Reader, ms = 1000): Promise<Event[]> {
    const read = reader.read();
    await clock.advance(ms);
    return eventsOf((await read).value);
  }

  it("send a path's response initially and whenever it changes", async () => {
    const reader = open("/v1/tasks?limit=1");
    const [first] = await next(reader);
    expect(first).to.deep.include({ watch: "/v1/tasks?limit=1", at: NOW, status: 200 });
    expect(first?.body).to.include({ total: 0 });
    const nextEvent = reader.read();
    sample.learn(taskFact("m1", sampleTask()));
    await clock.advance(600);
    expect(eventsOf((await nextEvent).value)[0]?.body).to.include({ total: 1 });
  });

  it("report the generation at which each fact kind changed", async () => {
    const reader = open();
    const [first] = await next(reader);
    sample.learn(taskFact("m1", sampleTask()));
    const [second] = await next(reader);
    const { generation } = sample.state.facts();
    expect(second?.body["generation"]).to.equal(generation);
    const changed = Object.fromEntries(["workload", ...PART_KINDS].map((kind) => [kind, generation]));
    expect(second?.body["changed"]).to.deep.equal({ ...(first?.body["changed"] as object), ...changed });
  });

  it("send only the latest event to a slow client", async () => {
    const reader = open("/v1/tasks");
    await next(reader);
    for (let index = 0; index < 20; index++) {
      sample.learn(taskFact("m1", sampleTask({ id: `app.${index}` })));
      await clock.advance(1000);
    }
    const reported = await next(reader);
    expect(reported).to.have.lengthOf(1);
    expect(reported[0]?.body).to.include({ total: 20 });
  });

  it("compute one response for all clients that watch the same path", async () => {
    let callCount = 0;
    const { facts } = sample.state;
    const counting = { ...sample.state, facts: () => facts() };
    events = new Events({ state: counting, clock, onIdle: () => {} });
    all = [
      { method: "GET", path: "/x", isWatchable: true, answer: () => ({ status: 200, body: { asked: ++callCount } }) },
    ];
    const readers = Array.from({ length: 10 }, () => open("/x"));
    const reads = readers.map((reader) => reader.read());
    await clock.advance(1);
    for (const { value } of await Promise.all(reads)) expect(eventsOf(value)[0]?.body).to.deep.equal({ asked: 1 });
  });

  it("deliver route errors", async () => {
    const [event] = await next(open("/v1/vips"));
    expect(event?.status).to.equal(503);
    expect(event?.body).to.have.nested.property("error.code", "unavailable");
  });

  it("send periodic keepalives", async () => {
    const reader = open("/v1/drains");
    await next(reader);
    const read = reader.read();
    await clock.advance(20_000);
    expect(new TextDecoder().decode((await read).value)).to.equal(": still here\n\n");
  });

  it("close and cancel their timers if the client stops reading", async () => {
    const [left, hanging] = [open("/v1/nodes"), open("/v1/drains")];
    await next(left);
    await left.cancel();
    expect(events.open).to.equal(1);
    await next(hanging);
    await clock.advance(125_000);
    expect(events.open).to.equal(0);
    expect(clock.pending()).to.equal(0);
  });

  it("reject unwatchable paths and enforce the stream limit", () => {
    const refusals = ["/metrics", "/v1/records", "/v1/events", "/no/such/path", `/v1/tasks?name=${"x".repeat(2000)}`];
    for (const path of refusals) expect(() => open(path), path).to.throw(NetError, /cannot be watched/);
    expect(() => events.answer(new URLSearchParams("wath=/v1/nodes"), all, ROOT)).to.throw(
      NetError,
      /use only the watch parameter/,
    );
    expect(() => open("/v1/nodes", "/v1/vips", "/v1/tasks", "/v1/facts", "/v1/drains")).to.throw(NetError, /at most 4/);
    const streams = Array.from({ length: 64 }, () => open());
    expect(streams).to.have.lengthOf(events.open);
    expect(() => open())
      .to.throw(HttpError)
      .that.includes({ status: 429 });
    expect(events.answer(new URLSearchParams(), all, { ...ROOT, name: "user 1000" }).status).to.equal(200);
  });

  it("work over HTTP and close when the client disconnects", async () => {
    const log = createJsonLog(
      "api",
      "error",
      () => new Date(0),
      () => {},
    );
    const api = await startApi({
      extensions: FEATURES,
      state: sample.state,
      address: "127.0.0.1",
      access: ANYONE,
      port: 0,
      clock: systemClock,
      log,
    });
    try {
      const url = `http://127.0.0.1:${api.port}/v1/events?watch=${encodeURIComponent("/v1/nodes")}`;
      // Open more streams in total than the concurrent limit allows.
      for (let round = 0; round < 80; round++) {
        const aborted = new AbortController();
        let response = await fetch(url, { signal: aborted.signal });
        while (response.status === 429) response = await fetch(url, { signal: aborted.signal });
        expect(response.headers.get("content-type")).to.equal("text/event-stream; charset=utf-8");
        const { value } = (await response.body?.getReader().read()) ?? {};
        expect(eventsOf(value)[0]?.status).to.equal(200);
        aborted.abort();
      }
      sample.learn(nodeFact("m2"));
    } finally {
      await api.stop();
    }
  });
});
