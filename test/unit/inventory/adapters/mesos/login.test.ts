import { expect } from "chai";
import { toAuthorizationHeader } from "../../../../../inventory/adapters/mesos/login.ts";

describe("the Mesos Authorization header", () => {
  const cases: readonly (readonly [string, string, string | undefined])[] = [
    ["a header as it is", "Basic b3BzOnMzY3JldA==\n", "Basic b3BzOnMzY3JldA=="],
    ["a token of DC/OS", "token=abc.def-ghi", "token=abc.def-ghi"],
    ["the file of a service of DC/OS", "LIBPROCESS_X=1\nSERVICE_AUTH_TOKEN=eyJ0.eyJ1.c2ln\n", "token=eyJ0.eyJ1.c2ln"],
    ["such a file as shells write it", 'export SERVICE_AUTH_TOKEN="eyJ0.e=="\n', "token=eyJ0.e=="],
    ["a credential of Mesos", '{"principal": "ops", "secret": "s3c:ret"}', "Basic b3BzOnMzYzpyZXQ="],
    ["nothing, where nothing is written", "\n", undefined],
    ["nothing, where the service has no token yet", "SERVICE_AUTH_TOKEN=\n", undefined],
  ];
  for (const [name, content, expected] of cases) {
    it(`is ${name}`, () => {
      expect(toAuthorizationHeader(content)).to.equal(expected);
    });
  }
});
