import { expect } from "chai";
import { hashProject } from "../../../../containers/compose/fingerprint.ts";
import { parseModel } from "../../../../containers/compose/model.ts";

const SHOP = "services: {web: {image: shop/web:1, command: serve}, db: {image: postgres}}";

/** `resolved` is the output of `compose config`. */
function fingerprint(files: string | string[], resolved = [files].flat()[0] ?? ""): string {
  const contents = [files].flat().map((text) => Buffer.from(text));
  return hashProject(contents, parseModel(resolved)).fingerprint;
}

describe("the fingerprint of a project", () => {
  it("ignores formatting, comments, the order of keys and image tags", () => {
    for (const text of [
      "# The shop\r\nservices:\r\n  db:\r\n    image: 'postgres:18'\r\n  web: {command: serve, image: shop/web}\r\n",
      SHOP.replace(":1", "@sha256:0123"),
      `x-image: &image shop/web:2\n${SHOP.replace("shop/web:1", "*image")}`,
    ])
      expect(fingerprint(text), text).to.equal(fingerprint(SHOP));
    expect(fingerprint(SHOP.replace("shop/web:1", `"shop/web:\${TAG:-3}"`), SHOP)).to.equal(fingerprint(SHOP));
  });

  it("distinguishes projects whose services have the same names", () => {
    const others = [
      SHOP.replace("shop/", "blog/"),
      SHOP.replace("shop/", "registry.example:5000/shop/"),
      SHOP.replace("serve", "serve blog"),
      [SHOP, "services: {web: {ports: !reset []}}"],
    ];
    expect(new Set([SHOP, ...others].map((files) => fingerprint(files))).size).to.equal(5);
  });

  it("distinguishes the applications of one generic file, but not their mirrors", () => {
    const of = (image: string) => fingerprint("include: [app.yaml]", `services: {web: {image: "${image}"}}`);
    expect(of("mirror.example:5000/library/nginx:1")).to.equal(of("nginx")).and.not.equal(of("ghost"));
  });
});
