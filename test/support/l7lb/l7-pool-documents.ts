/** The parts of a small pool definition that a test replaces or extends. */
export interface PoolParts {
  readonly frontend?: object;
  readonly backend?: object;
  readonly endpoint?: object;
  readonly haproxy?: object;
  readonly pool?: object;
}

/** Returns a definition with one HTTP frontend that routes to the Marathon application `/shop`. */
export function samplePool({ frontend, backend, endpoint, haproxy, pool }: PoolParts = {}): object {
  const services = [{ marathon: { serviceID: "/shop" }, endpoint: { ...endpoint } }];
  return {
    name: "web",
    haproxy: {
      frontends: [{ bindPort: 8000, protocol: "HTTP", linkBackend: { defaultBackend: "shop" }, ...frontend }],
      backends: [{ name: "shop", protocol: "HTTP", services, ...backend }],
      ...haproxy,
    },
    ...pool,
  };
}
