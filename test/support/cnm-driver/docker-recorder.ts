import { appendFileSync } from "node:fs";

/**
 * A proxy that records the calls from Docker to a plugin.
 * Usage: bun docker-recorder.ts LISTEN_SOCKET PLUGIN_SOCKET RECORDING
 * Prints `ready` once it listens. Each call appends the JSON line `[method, body, reply]`; a missing body is null. If
 * the plugin does not respond, the proxy returns status 500.
 */
const [listen = "", plugin = "", recording = ""] = process.argv.slice(2);

Bun.serve({
  unix: listen,
  fetch: async (request) => {
    const method = request.url.replace(/^.*\//, "");
    const body = await request.text();
    const call = { method: "POST", unix: plugin, ...(body === "" ? {} : { body }) };
    const response = await fetch(`http://plugin/${method}`, call);
    const reply = await response.text();
    appendFileSync(recording, `["${method}",${body.trim() || "null"},${reply}]\n`);
    return new Response(reply, { status: response.status });
  },
});
console.log("ready");
