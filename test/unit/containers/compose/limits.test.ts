import { expect } from "chai";
import { findPlacementLimits } from "../../../../containers/compose/limits.ts";
import { parseModel } from "../../../../containers/compose/model.ts";

describe("findPlacementLimits", () => {
  it("reports the settings that tie services to one host", () => {
    const model = parseModel(`
      services:
        vpn: {network_mode: host, volumes: ["data:/d:rw", "/etc/localtime:/l:rw", "/srv/a:/a:ro", "nfs:/n"]}
        app: {network_mode: "service:vpn", volumes_from: ["service:vpn:rw", "container:old"]}
        job:
          pid: "container:other"
          volumes:
            - {type: volume, source: data, read_only: true}
            - {type: bind, source: /etc/localtime}
            - {type: bind, source: /srv/a, read_only: true}
            - {type: volume, source: nfs}
            - {type: bind, source: /var/run/docker.sock}
      volumes: {data: {}, nfs: {driver_opts: {o: "addr=192.0.2.1"}}}`);
    expect(findPlacementLimits(model)).to.deep.equal([
      "service vpn joins no project network and has no short name, because it uses network_mode host",
      "service app must run on the same host as service vpn, because it uses network_mode",
      "service app must run on the same host as service vpn, because it uses volumes_from",
      "service app must run on the same host as container old, because it uses volumes_from",
      "service job must run on the same host as container other, because it uses pid",
      "service job mounts the Docker socket, which shows only the containers on the service's host",
      "services vpn, job share volume data only if they run on the same host",
    ]);
  });

  it("reports only what a placement separates", () => {
    const model = parseModel(`
      services:
        db: {volumes: ["data:/d"]}
        backup: {volumes: ["data:/d"], network_mode: "service:db"}
        web:
          links: ["db:database"]
          depends_on: {db: {condition: service_healthy}, backup: {condition: service_started}}`);
    expect(findPlacementLimits(model, ["backup", "db", "web"])).to.deep.equal([]);
    expect(findPlacementLimits(model, ["db"])).to.deep.equal([
      "services db, backup share volume data only if they run on the same host",
    ]);
    expect(findPlacementLimits(model, ["web"])).to.deep.equal([
      "the override file repeats the links of service web; run prepare again if you change them or rename the service",
    ]);
  });
});
