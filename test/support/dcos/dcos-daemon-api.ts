// Emulates the HTTP API of the DC/OS daemon.
// Usage: bun dcos-daemon-api.ts PORT ROUTES, where ROUTES is a JSON object with a response body for each path.

const [port, routes = "{}"] = process.argv.slice(2);
const bodies = new Map(Object.entries(JSON.parse(routes)));
/** Clients recognize the daemon by this header. */
const headers = { server: "Cowboy" };

Bun.serve({
  hostname: "127.0.0.1",
  port: Number(port),
  fetch({ url }) {
    const body = bodies.get(new URL(url).pathname);
    return body === undefined ? new Response(null, { status: 404, headers }) : Response.json(body, { headers });
  },
});
