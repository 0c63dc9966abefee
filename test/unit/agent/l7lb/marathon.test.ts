import { expect } from "chai";
import { marathonOf } from "../../../../agent/l7lb/marathon.ts";
import { readConfig } from "../../../../host/config.ts";
import { linuxFiles } from "../../../../kernel/file.ts";
import { jsonLog } from "../../../../lib/log.ts";

describe("the setting l7_marathon", () => {
  const log = jsonLog(
    "test",
    "error",
    () => new Date(0),
    () => {},
  );
  const use = (urls: string) => {
    const { config } = readConfig({ text: JSON.stringify({ l7_marathon: urls }), file: "config.json", env: {} });
    return marathonOf({ config, files: linuxFiles, log, onChange: () => {} });
  };

  it("asks nobody where it is empty", () => {
    expect(use("")).to.equal(undefined);
  });

  it("takes no passwords, which would stand in logs, and doesn't repeat them", () => {
    expect(() => use("http://one:8080, http://me:hunter2@two:8080"))
      .to.throw(/name a file with that by the setting mesos_token_file/)
      .with.property("message")
      .that.does.not.include("hunter2");
  });

  it("names what is no URL", () => {
    expect(() => use("marathon.mesos")).to.throw(/"marathon.mesos" is no URL/);
  });
});
