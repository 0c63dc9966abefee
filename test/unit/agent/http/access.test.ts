import { expect } from "chai";
import { type Access, authorizeWrite, type Owner } from "../../../../agent/http/access.ts";
import { HttpError } from "../../../../agent/http/http-error.ts";
import { ANYONE } from "../../../support/agent/api-state.ts";

interface RequestOptions {
  readonly owner?: Owner;
  readonly headers?: Readonly<Record<string, string>>;
  readonly access?: Partial<Access>;
}

const NAMES = new Set(["dcos.example.com"]);
const ADMIN_ROUTER = { Host: "dcos.example.com", "X-Forwarded-For": "10.1.2.3", "X-Real-IP": "10.1.2.3" };

describe("API write access", () => {
  /** Returns the reason for denial, or undefined if access is granted. */
  function refusalOf({ owner = 0, headers = {}, access = {} }: RequestOptions): string | undefined {
    const request = new Request("http://127.0.0.1:62080/v1/drains", {
      method: "POST",
      headers: { Host: "127.0.0.1:62080", ...headers },
    });
    const all = { ...ANYONE, names: NAMES, ownerOf: () => owner, ...access };
    try {
      authorizeWrite(request, { address: "127.0.0.1", port: 40_000 }, all, "drain");
      return undefined;
    } catch (error) {
      expect(error).to.be.instanceOf(HttpError).that.includes({ status: 403, code: "permission" });
      return (error as HttpError).reason;
    }
  }

  it("is granted to root and to configured users", () => {
    expect(refusalOf({})).to.equal(undefined);
    expect(refusalOf({ owner: 1000 })).to.equal("user 1000 has read-only access");
    expect(refusalOf({ owner: 1000, access: { users: new Set([1000]) } })).to.equal(undefined);
  });

  it("is denied to disconnected and remote clients", () => {
    expect(refusalOf({ owner: "gone" })).to.equal("the client has disconnected");
    expect(refusalOf({ owner: "gone", access: { remoteChanges: true } })).to.equal("the client has disconnected");
    expect(refusalOf({ owner: "remote" })).to.equal("the request came from another host");
    expect(refusalOf({ owner: "remote", access: { remoteChanges: true } })).to.equal(undefined);
  });

  it("is denied to proxies unless remote changes are enabled and the proxy's user is authorized", () => {
    const remoteChanges = { remoteChanges: true };
    expect(refusalOf({ headers: ADMIN_ROUTER })).to.equal("the request came through a proxy");
    expect(refusalOf({ headers: { Host: "dcos.example.com" } })).to.equal("the request came through a proxy");
    expect(refusalOf({ headers: ADMIN_ROUTER, access: remoteChanges })).to.equal(undefined);
    // Any client can forge these headers, so they must not grant access.
    expect(refusalOf({ owner: 1000, headers: ADMIN_ROUTER, access: remoteChanges })).to.equal(
      "user 1000 has read-only access",
    );
  });

  it("is denied to cross-origin requests", () => {
    const message = "cross-origin requests cannot make changes";
    expect(refusalOf({ headers: { Origin: "https://evil.example" } })).to.equal(message);
    expect(refusalOf({ headers: { Origin: "null" } })).to.equal(message);
    expect(refusalOf({ headers: { "Sec-Fetch-Site": "cross-site" } })).to.equal(message);
    const own = { Origin: "http://127.0.0.1:62080", "Sec-Fetch-Site": "same-origin" };
    expect(refusalOf({ headers: own })).to.equal(undefined);
  });
});
