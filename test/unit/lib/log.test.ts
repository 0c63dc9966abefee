import { expect } from "chai";
import { createJsonLog, type Fields } from "../../../lib/log.ts";
import { LOG_MESSAGES } from "../../../lib/log-messages.ts";
import { currentSurface } from "../../released/surface.ts";

function formatLine(event: string, fields?: Fields): string {
  const lines: string[] = [];
  const write = (line: string): void => void lines.push(line);
  createJsonLog("agent", "info", () => new Date(0), write, LOG_MESSAGES).info(event, fields);
  return lines.join("");
}

function readMessage(event: string, fields?: Fields): unknown {
  return JSON.parse(formatLine(event, fields)).message;
}

describe("a log line", () => {
  it("keeps its event, and has the event's message after the fields", () => {
    const head = '"time":"1970-01-01T00:00:00.000Z","level":"info","component":"agent"';
    expect(formatLine("balancer met", { pool: "web" })).to.equal(
      `{${head},"event":"balancer met","pool":"web","message":"${LOG_MESSAGES["balancer met"]}"}\n`,
    );
  });

  it("uses an event without a message as its message", () => {
    for (const event of ["agent started", "constructor", "__proto__"]) expect(readMessage(event)).to.equal(event);
  });

  it("prefers the caller's message, if it is text", () => {
    expect(readMessage("call", { message: "no free address" })).to.equal("no free address");
    for (const message of [undefined, null, 7, ["a"]]) expect(readMessage("e", { message })).to.equal("e");
  });
});

describe("the log messages", () => {
  it("belong to events that the source logs", () => {
    expect(currentSurface().logEvents).to.include.members(Object.keys(LOG_MESSAGES));
  });
});
