import { expect } from "chai";
import { renderBackend } from "../../../l7lb/config-backend.ts";
import type { Backend } from "../../../l7lb/pool.ts";

const check = { kind: "tcp", intervalSeconds: 60, timeoutSeconds: 20, fall: 4 };
const backend = { name: "shop", mode: "tcp", balance: "roundrobin", check } as Backend;

describe("the health check of a backend", () => {
  it("runs every 5 seconds, and tolerates failures for the declared three minutes", () => {
    expect(renderBackend(backend).join("\n")).to.include("check inter 5s downinter 500ms fall 37 ");
  });
});
