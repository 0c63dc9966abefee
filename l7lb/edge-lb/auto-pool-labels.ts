import type { CompatibilityEntry } from "../compatibility.ts";

/** Every auto pool label of Edge-LB. Other `edgelb.` labels are reported as unknown. */
export const AUTO_POOL_LABELS: readonly CompatibilityEntry[] = [
  { name: "edgelb.expose", support: "applied" },
  {
    name: "edgelb.template",
    support: "differs",
    note: "Selects the nodes with this name in `l7_groups`. The default is `default`. `HAPROXY_GROUP` overrides it.",
  },
  { name: "edgelb.delimiter", support: "applied" },
  { name: "edgelb.item_delimiter", support: "applied" },
  { name: "edgelb.key_delimiter", support: "applied" },
  {
    name: "edgelb.<group>.frontend.certificates",
    support: "differs",
    note: "A secret name refers to `NAME.pem` in `l7_certificates`. `$AUTOCERT` selects the default certificates.",
  },
  {
    name: "edgelb.<group>.frontend.port",
    support: "differs",
    note: "80 and 443 mean the node's shared ports. Any other port belongs to one group of one application.",
  },
  {
    name: "edgelb.<group>.frontend.protocol",
    support: "differs",
    note: "An application that has only HTTP groups is also served on the shared HTTPS port.",
  },
  { name: "edgelb.<group>.frontend.redirectToHttps", support: "applied" },
  {
    name: "edgelb.<group>.frontend.rules",
    support: "differs",
    note: "`hostReg`, `pathEnd` and `pathReg` require a port other than 80 and 443.",
  },
  { name: "edgelb.<group>.backend.balance", support: "applied" },
  { name: "edgelb.<group>.backend.portName", support: "applied" },
  { name: "edgelb.<group>.backend.protocol", support: "applied" },
  { name: "edgelb.<group>.backend.rewriteHttp.path", support: "applied" },
  { name: "edgelb.<group>.backend.rewriteHttp.sticky", support: "applied" },
  {
    name: "edgelb.<group>.backend.endpoint",
    support: "differs",
    note: "Supports `portName`, `miscStr`, and the type `ADDRESS` with `address` and `port`. The rest is reported.",
  },
];
