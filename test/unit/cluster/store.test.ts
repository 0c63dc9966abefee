import { expect } from "chai";
import { validateStore } from "../../../cluster/store.ts";

describe("the overlay_store setting", () => {
  for (const text of ["", "zookeeper", "etcd://10.0.0.1/x", "zk://", "zk://10.0.0.1:2181"]) {
    it(`rejects ${JSON.stringify(text)}`, () => {
      expect(() => validateStore(text)).to.throw("zk://10.0.0.1:2181,10.0.0.2:2181,10.0.0.3:2181/dcos-net");
    });
  }
});
