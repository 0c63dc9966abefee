import { expect } from "chai";
import { isDeclaredRouter } from "../../../../firewall/forwarding/declared.ts";

function listRouted(contents: Readonly<Record<string, string>>): number[] {
  const files = {
    list: (directory: string) =>
      Object.keys(contents).flatMap((path) =>
        path.startsWith(`${directory}/`) ? path.slice(directory.length + 1) : [],
      ),
    read: (path: string) => (path in contents ? new TextEncoder().encode(contents[path]) : undefined),
  };
  return ([4, 6] as const).filter((family) => isDeclaredRouter(files, family));
}

describe("the sysctl files of a router", () => {
  const [on, off] = ["net.ipv4.ip_forward=1\n", "net.ipv4.ip_forward = 0"];
  const cases: [string, Record<string, string>, number[]][] = [
    ["no file", {}, []],
    ["a comment", { "/etc/sysctl.conf": `#${on};${on}` }, []],
    ["the main file", { "/etc/sysctl.conf": on }, [4]],
    [
      "other spellings",
      { "/run/sysctl.d/a.conf": " -net/ipv6/conf/all/forwarding = 1\nnet.ipv4.conf.all.forwarding=1" },
      [4, 6],
    ],
    ["a later name in any directory", { "/etc/sysctl.d/10.conf": on, "/usr/lib/sysctl.d/20.conf": off }, []],
    ["a file that hides another", { "/etc/sysctl.d/10.conf": "", "/usr/lib/sysctl.d/10.conf": on }, []],
    ["a file with another suffix", { "/etc/sysctl.d/10.conf.old": on }, []],
    ["the file that status suggests", { "/etc/sysctl.conf": off, "/etc/sysctl.d/99-zz-router.conf": on }, [4]],
  ];
  for (const [name, contents, expected] of cases)
    it(`are read as at boot with ${name}`, () => expect(listRouted(contents)).to.deep.equal(expected));
});
