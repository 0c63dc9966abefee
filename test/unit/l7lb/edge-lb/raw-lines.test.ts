import { expect } from "chai";
import { parseRawLines, parseServerOptions } from "../../../../l7lb/edge-lb/raw-lines.ts";

describe("raw lines in pool definitions", () => {
  it("are accepted without trust if they are harmless", () => {
    const lines = [
      "timeout client 5m",
      "acl office src 10.0.0.0/8 fd00::/8",
      "http-request deny deny_status 404 if { path_beg -i /admin } !office",
      'http-response set-header Strict-Transport-Security "max-age=300; preload"',
      "http-request set-header X-Real-IP %[src]",
      "redirect scheme https code 301 if !{ ssl_fc }",
      "use_backend canary if { hdr(x-canary) -m found }",
    ];
    expect(parseRawLines(`\t${lines.join("\r\n  ")}\n# comment\n`, "frontend", false)).to.deep.equal(lines);
  });

  it("are translated if current HAProxy versions need another form", () => {
    expect(parseRawLines("rspadd X-Frame-Options:\\ DENY\ncookie id insert", "backend", false)).to.deep.equal([
      "http-response add-header X-Frame-Options DENY",
      "cookie id insert dynamic",
    ]);
  });

  for (const line of [
    "acl bad src -f /etc/hosts",
    "acl bad src '-f' /etc/hosts",
    'acl bad src ""-f /etc/hosts',
    'http-response set-header X "$HOME"',
    "http-response set-header X %[env(HOME)]",
    "http-response set-header X '%[env(HOME)]'",
    "http-request return status 200 content-type text/plain file /etc/hosts",
    "http-request set-dst hdr(x)",
    "http-request deny if { path,map(/etc/hosts) -m found }",
    "errorfile 503 /etc/hosts",
    "stats admin if TRUE",
  ]) {
    it(`require trust: ${line}`, () => {
      expect(() => parseRawLines(line, "backend", false)).to.throw("not known to be safe");
      expect(parseRawLines(line, "backend", true)).to.deep.equal([line]);
    });
  }

  it("never open a section or add a listener or server", () => {
    for (const line of ["global", "timeout server 1s\nlisten x", "bind :22", "server a 10.0.0.1:80", ".if 0"])
      expect(() => parseRawLines(line, "backend", true), line).to.throw("is not supported");
  });

  it("cannot use files in Edge-LB's sandbox", () => {
    expect(() => parseServerOptions("ssl ca-file $SECRETS/ca", true)).to.throw("sandbox");
  });

  it("do not appear in errors, because they can hold passwords", () => {
    expect(() => parseRawLines("stats auth admin:hunter2", "backend", false)).to.throw(/^(?!.*hunter2)/);
  });
});
