export const EXAMPLE_HINT = "`dcos-net policy example` prints a document to start from";

/** The output of `policy example`. */
export const EXAMPLE_POLICY = `# In the Compose project shop, only the service web can connect to db.
# Edit the names and the port, then run: dcos-net policy apply FILE
name: shop-db

# enforce refuses all other connections, and audit only records them.
# In both modes, "dcos-net policy denied" lists them.
mode: enforce

# The containers to restrict, as SERVICE.PROJECT from "dcos-net ps".
# "*.shop" selects the whole project.
tasks: { service: db.shop }

# The connections that they accept; [] accepts none. "from: nodes" admits
# load balancers on other nodes. To restrict the connections that they open,
# add "egress", whose rules have "to" instead of "from".
ingress:
  - from: { service: web.shop }
    ports: [tcp/5432]

# Optional. A change of any policy is rejected if it breaks a test.
tests:
  - { from: { service: cron.shop }, port: tcp/5432, expect: refused }`;
