import { expect } from "chai";
import { validateStore } from "../../../../cluster/allocation/open-store.ts";
import { redactPasswords } from "../../../../lib/clients/ensemble-url.ts";

describe("the overlay_store setting", () => {
  it("never reveals a password that contains URL delimiters", () => {
    expect(redactPasswords("zk://me@example.com:a@b:c@zk1/net")).to.equal("zk://me@example.com:***@zk1/net");
    expect(() => validateStore("zk://me:secret/more@zk1/net")).to.throw(/^(?!.*secret).*must not contain a slash/);
  });

  for (const text of ["", "zookeeper", "https://10.0.0.1/x", "etcd://10.0.0.1", "zk://", "zk://10.0.0.1:2181"]) {
    it(`rejects ${JSON.stringify(text)}`, () => {
      expect(() => validateStore(text)).to.throw(
        text.startsWith("zk:") ? "such as zk://10.0.0.1:2181," : "such as etcd://10.0.0.1:2379,",
      );
    });
  }
});
