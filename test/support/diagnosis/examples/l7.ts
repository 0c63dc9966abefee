import { explainOmission } from "../../../../l7lb/acme/names.ts";

/** Observations that trigger the findings about layer 7 load balancers. */
export const L7_EXAMPLES = {
  "certificate-missing": [false, true].map((requiresHttps) => {
    const uncovered = [{ name: "*.example.com", requiresHttps, ...explainOmission("*.example.com") }];
    return { tls: { problems: [], refusals: [], uncovered } };
  }),
  "admin-router": [
    {
      problem: "/run/dcos/pki/CA/ca-bundle.crt contains no CA certificate, so the masters cannot be verified",
      remedy: "name the CA file for the masters' certificates: `dcos-net config set l7_admin_router_authorities FILE`",
    },
  ].map((adminRouter) => ({ tls: { problems: [], refusals: [], adminRouter } })),
  "l7-pool-unplaced": [
    {
      unplacedPools: [
        {
          pool: "web",
          problem: "no node serves the pool",
          remedy:
            "enable l7 on a node that has the role slave_public in l7_pool_roles and meets the pool's constraints, and restart its agent",
        },
      ],
    },
  ],
  "l7-failing": [
    { balancers: [{ pool: "external", refused: [], problem: "cannot start HAProxy: executable not found" }] },
  ],
  "l7-backend-down": [
    {
      balancers: [
        {
          pool: "external",
          refused: [],
          outages: [
            {
              backend: "shop_10101",
              cause: "none of the 2 tasks is in service (10.0.0.1:31000: down, last check: HTTP status 404 (L7STS))",
            },
          ],
        },
      ],
    },
  ],
  "l7-refused": [
    {
      balancers: [
        {
          pool: "external",
          refused: [
            {
              object: "/shop",
              cause: 'HAPROXY_0_PORT "http" is not an integer from 1 to 65535',
              remedy: "use a port such as 10101",
            },
          ],
        },
      ],
    },
  ],
};
