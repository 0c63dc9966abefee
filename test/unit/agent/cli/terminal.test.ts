import { expect } from "chai";
import * as fc from "fast-check";
import { fields, type Line, renderPlain, table, verdict } from "../../../../agent/cli/lines.ts";
import { nameNodes } from "../../../../agent/cli/node-names.ts";
import { renderTerminal } from "../../../../agent/cli/terminal.ts";

const render = (lines: Line[], columns: number, hasColor = false) => renderTerminal(lines, { columns, hasColor });

describe("terminal output", () => {
  const nodes = table(
    ["NODE", "ID", "STATE", "SUBNETS"],
    [[{ text: "a-0123", short: "a" }, "0123456789abcdefghij", verdict("alive", true), "10.240.0.0/24 fd01:b::/80"]],
    { optional: ["ID"] },
  );

  it("gives a pipe the complete texts without color", () => {
    expect(renderPlain(nodes)).to.deep.equal([
      "NODE    ID                    STATE  SUBNETS",
      "a-0123  0123456789abcdefghij  alive  10.240.0.0/24 fd01:b::/80",
    ]);
  });

  it("omits optional columns only if necessary, and names them", () => {
    expect(render(nodes, 60)[1]).to.equal("a     0123456789abcdefghij  alive  10.240.0.0/24 fd01:b::/80");
    expect(render(nodes, 59)).to.deep.equal([
      "NODE  STATE  SUBNETS",
      "a     alive  10.240.0.0/24 fd01:b::/80",
      "--wide adds ID",
    ]);
  });

  it("wraps lists", () => {
    expect(render(nodes, 30).slice(1, 3)).to.deep.equal(["a     alive  10.240.0.0/24", "             fd01:b::/80"]);
  });

  it("prints records instead of shortening an address", () => {
    expect(render(nodes, 24)).to.deep.equal([
      "NODE     a",
      "ID       0123456789abcdefghij",
      "STATE    alive",
      "SUBNETS  10.240.0.0/24",
      "         fd01:b::/80",
    ]);
  });

  it("shortens the middle of names, and the first column last", () => {
    const rows = table(["SERVICE", "NODE"], [["frontend.production", "worker-in-rack-seven-12"]]);
    expect(render(rows, 34).slice(1)).to.deep.equal(["frontend.production  worker…ven-12", "--wide adds full names"]);
    expect(render(rows, 25)[1]).to.equal("fronte…uction  worke…n-12");
  });

  it("never gives two names the same short form", () => {
    const rows = table(
      ["KEY", "VALUE"],
      [
        ["l7_http_port", "10.0.0.1"],
        ["l7_https_port", "10.0.0.2"],
      ],
    );
    expect(render(rows, 20).slice(0, 2)).to.deep.equal(["KEY    l7_http_port", "VALUE  10.0.0.1"]);
  });

  it("wraps a range of addresses at its hyphen", () => {
    const rows = table(["KEY", "VALUE"], [["pool", "fd01:c::-fd01:c::ffff:ffff"]]);
    expect(render(rows, 25).slice(1)).to.deep.equal(["pool  fd01:c::-", "      fd01:c::ffff:ffff"]);
  });

  it("colors headings, states and problems", () => {
    expect(render([...table(["STATE"], [[verdict("down", false)]]), "! broken"], 80, true)).to.deep.equal([
      "\u001b[1mSTATE\u001b[0m",
      "\u001b[31mdown\u001b[0m",
      "\u001b[31m! \u001b[0mbroken",
    ]);
  });

  it("wraps the notes of a listing, but no command", () => {
    const notes = [
      "! the chain drops packets; run `nft add rule inet filter forward accept` as root",
      "open the port with this command: ufw allow from 10.0.0.0/8 to any port 62501",
      "  dcos-net join 192.168.7.11 --token dcosnet-0bdf785822cb83db3b6f88c5f1bf5d10",
      "MTU     1440 = link MTU 1500 - 60 for WireGuard",
    ];
    expect(render([...fields({ name: "a" }), ...notes], 36).slice(1)).to.deep.equal([
      "! the chain drops packets; run",
      "  `nft add rule inet filter forward accept`",
      "  as root",
      "open the port with this command:",
      "ufw allow from 10.0.0.0/8 to any port 62501",
      notes[2],
      "MTU     1440 = link MTU 1500 - 60",
      "        for WireGuard",
    ]);
  });

  it("does not wrap a document", () => {
    const document = ["ingress:\n\t- from: { framework: hello, name: web }"];
    expect(render(document, 20)).to.deep.equal(document);
  });

  it("replaces control characters in user text", () => {
    expect(render(table(["NAME"], [["a\u001b[2J\r\u202eb\nc"]]), 80)[1]).to.equal("a?[2J??b c");
  });

  it("fits any table whose words fit a record, also with wide characters", async () => {
    const word = fc.string({ unit: fc.constantFrom(..."ab-.日é"), minLength: 1, maxLength: 15 });
    const cell = fc.array(word, { maxLength: 5 }).map((words) => words.join(" "));
    const rows = fc.array(fc.array(cell, { minLength: 5, maxLength: 5 }), { maxLength: 4 });
    await fc.assert(
      fc.property(rows, fc.integer({ min: 40, max: 120 }), (body, columns) => {
        const lines = render(table([..."ABCDE"], body, { optional: ["C"], right: ["E"] }), columns, true);
        expect(lines.filter((line) => Bun.stringWidth(line) > columns)).to.deep.equal([]);
      }),
    );
  });

  it("names only the nodes that a name identifies", () => {
    const nameNode = nameNodes([
      { id: "a-1", hostname: "a", addresses: ["10.0.0.1"] },
      { id: "b-1", hostname: "b", addresses: ["10.0.0.2"] },
      { id: "b-2", hostname: "b", addresses: ["10.0.0.2"] },
    ]);
    const names = ["a-1", "10.0.0.1", "b-1", "10.0.0.2", "c-1"].map(nameNode);
    expect(names).to.deep.equal(["a", "a", "b-1", "10.0.0.2", "c-1"]);
  });
});
