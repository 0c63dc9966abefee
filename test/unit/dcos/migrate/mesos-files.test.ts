import { expect } from "chai";
import { findPluginPathProblem, listMesosKeys } from "../../../../dcos/migrate/mesos-files.ts";
import { filesWith } from "../../../support/dcos/dcos-files.ts";

const ETC = "/opt/mesosphere/etc";
const PLUGINS = "/opt/mesosphere/active/cni";
const OVERRIDE = "/var/lib/dcos/mesos-slave-common";
const FILES = {
  "/opt/mesosphere/bin/detect_ip": "",
  "/opt/mesosphere/bin/detect_ip6": "",
  [`${ETC}/mesos-slave-common`]: `MESOS_PORT=5051\nMESOS_NETWORK_CNI_PLUGINS_DIR=${PLUGINS}/:/opt/other/\n`,
  [`${ETC}/dcos/network/cni/calico.conf`]: "{}",
  [`${ETC}/dcos/network/cni/ucr-default-bridge.conf`]: "{}",
  [`${ETC}/overlay/config/master.json`]: '{"network": {}, "replicated_log_dir": "/log"}',
};

describe("the network configuration of Mesos", () => {
  it("is named in the plan", () => {
    const list = (role: "agent" | "master") =>
      listMesosKeys(filesWith(FILES), role).map(({ key, status }) => `${key} ${status}`);
    expect(list("agent")).to.deep.equal([
      "detect_ip kept",
      "detect_ip6 kept",
      "calico.conf kept",
      "ucr-default-bridge.conf kept",
      "MESOS_NETWORK_CNI_PLUGINS_DIR kept",
    ]);
    expect(list("master")).to.include.members([
      "detect_ip kept",
      "overlay_master.network kept",
      "overlay_master.replicated_log_dir kept",
    ]);
  });

  it("blocks the full mode if an override removes the plugin directory from the search path", () => {
    expect(findPluginPathProblem(filesWith(FILES), PLUGINS)).to.equal(undefined);
    const files = filesWith({ ...FILES, [OVERRIDE]: "MESOS_NETWORK_CNI_PLUGINS_DIR=/opt/own:/opt/other\n" });
    expect(findPluginPathProblem(files, PLUGINS)?.what).to.include(OVERRIDE);
    expect(findPluginPathProblem(files, PLUGINS)?.remedy).to.equal("pass --cni-bin-dir /opt/own");
    expect(findPluginPathProblem(files, "/opt/own")).to.equal(undefined);
  });
});
