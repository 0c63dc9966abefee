import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { createMesosClient } from "../../../../../inventory/adapters/mesos/http.ts";
import { MesosMasterSource } from "../../../../../inventory/adapters/mesos/master.ts";
import { DEFAULT_LIMITS, subscribe } from "../../../../../inventory/adapters/mesos/subscribe.ts";
import type { HttpSend } from "../../../../../lib/clients/http.ts";
import { systemClock } from "../../../../../lib/clock.ts";
import type { JsonObject } from "../../../../../lib/formats/lenient-json.ts";
import { Collector } from "../../../../fake-mesos/collector.ts";
import type { Json } from "../../../../fake-mesos/json.ts";
import { listedMasters } from "../../../../fake-mesos/listed-masters.ts";
import { encodeRecord } from "../../../../fake-mesos/record.ts";
import { answerWith } from "../../../../fake-mesos/replay.ts";
import { fakeClock } from "../../../../support/fake-clock.ts";
import { IS_QUICK } from "../../../../support/level.ts";
import { skipBecause } from "../../../../support/needs-root.ts";
import { until } from "../../../../support/wait.ts";

const encode = (event: Json): Uint8Array => encodeRecord(new TextEncoder().encode(JSON.stringify(event)));

/** Runs a subscription and returns its events and final error. */
async function outcome(http: HttpSend, base = "http://m:5050"): Promise<{ error: string; events: JsonObject[] }> {
  const events: JsonObject[] = [];
  const caller = { http, clock: fakeClock() };
  const { signal } = new AbortController();
  const onEvent = (event: JsonObject): void => void events.push(event);
  const run = subscribe({ caller, base, signal, limits: DEFAULT_LIMITS, onEvent, onPause: () => {} });
  const error = await run.catch((reason) => String(reason));
  return { error, events };
}

async function* body(...pieces: Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* pieces;
}

describe("subscribe", () => {
  it("reports whether the stream ended between records or inside one", async () => {
    const heartbeat = encode({ type: "HEARTBEAT" });
    const whole = await outcome(async () => answerWith(200, body(heartbeat)));
    expect(whole.error).to.include("the master ended the stream");
    const cut = await outcome(async () => answerWith(200, body(heartbeat, heartbeat.subarray(0, 9))));
    expect(cut.error).to.include("ended inside a record");
    expect(cut.events).to.have.length(1);
  });

  it("follows scheme-relative redirects but rejects loops and TLS downgrades", async () => {
    const requested: string[] = [];
    const moving =
      (location: string): HttpSend =>
      async ({ url }) => {
        requested.push(url);
        return answerWith(307, body(), { location });
      };
    expect((await outcome(moving("//n:5050/master/api/v1"))).error).to.include("more than 3 redirects");
    expect(requested).to.deep.equal(["http://m:5050/api/v1", ...Array(3).fill("http://n:5050/master/api/v1")]);
    requested.length = 0;
    expect((await outcome(moving("http://n:5050/api/v1"), "https://m:5050")).error).to.include("without TLS");
    expect(requested).to.deep.equal(["https://m:5050/api/v1"]);
    expect((await outcome(moving("file:///etc/passwd"))).error).to.include("HTTP 307");
  });

  it("truncates a long error body", async () => {
    const long = new TextEncoder().encode("No leader\n elected ".repeat(10_000));
    const { error } = await outcome(async () => answerWith(503, body(long)));
    expect(error).to.include("HTTP 503: No leader elected").and.have.length.lessThan(500);
  });

  it("does not accumulate memory over half a gigabyte of events", async function () {
    if (IS_QUICK) skipBecause(this, "slow; runs in make test");
    const program = fileURLToPath(new URL("../../../../fake-mesos/huge-stream.ts", import.meta.url));
    const events = 5_000;
    const server = Bun.spawn([process.execPath, program, String(events), "100000"], { stdout: "pipe" });
    const { value } = await server.stdout.getReader().read();
    const sink = new Collector();
    const source = new MesosMasterSource({
      caller: { http: createMesosClient(), clock: systemClock },
      leader: listedMasters([new TextDecoder().decode(value).trim()]),
      resolve: async () => [],
      random: () => 0,
    });
    source.start(sink);
    await until(() => source.status().events > 500, "the first tenth");
    Bun.gc(true);
    const early = process.memoryUsage.rss();
    await until(() => source.status().events > events, "all events");
    Bun.gc(true);
    const late = process.memoryUsage.rss();
    await source.stop();
    server.kill();
    await server.exited;
    expect(sink.problems).to.deep.equal([]);
    expect(sink.ids()).to.deep.equal(["t"]);
    expect((late - early) / 1e6).to.be.lessThan(100);
  });
});
