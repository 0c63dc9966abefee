import { expect } from "chai";
import { applySysctls, parseSysctls } from "../../../../../l7lb/agent/standalone/sysctl.ts";

describe("HAPROXY_SYSCTL_PARAMS", () => {
  it("reports a parameter that the kernel rejects, and sets the others", () => {
    const written: string[] = [];
    const setSysctl = (path: string, value: string): void => {
      if (path === "net/ipv4/tcp_tw_recycle") throw new Error("no such sysctl");
      written.push(`${path} ${value}`);
    };
    const notices = applySysctls({ setSysctl }, parseSysctls("net.ipv4.tcp_tw_recycle=1 net.core.somaxconn=100", []));
    expect(notices.map(({ problem }) => problem)).to.deep.equal(["no such sysctl"]);
    expect(written).to.deep.equal(["net/core/somaxconn 100"]);
  });
});
