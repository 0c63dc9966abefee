import { adoptConnection } from "../../../kernel/sockets/adopt.ts";
import { exitNow } from "../../../kernel/system/ffi.ts";
import { linuxFiles } from "../../../kernel/system/file.ts";
import { dropPrivileges, setProcessName } from "../../../kernel/system/privileges.ts";
import { systemClock as clock } from "../../../lib/clock.ts";
import { messageOf, stackOf } from "../../../lib/error.ts";
import { releaseMemory, scheduleRelease } from "../../../lib/host/memory-release.ts";
import { createLog } from "../../../lib/log.ts";
import { preloadWorker } from "../../fast/worker-thread.ts";
import { CHANNEL_SOCKET, Channel, type Implementation, type ServerMethods } from "../../process/channel.ts";
import { DnsService, type ServiceEnvironment } from "../../process/service.ts";
import type { Update } from "../../process/tables.ts";
import { BrokerClient, INHERITED_FD } from "../broker/client.ts";
import { selectDnsUser } from "./user.ts";

/**
 * Runs `dcos-net dns process --unprivileged`. Only the broker starts this command. It starts as root, because another
 * user might be unable to load the executable or its libraries.
 */
export async function main(): Promise<void> {
  // The kernel has named the process after /proc/self/exe.
  setProcessName("dcos-net");
  await preloadWorker();
  const broker = new BrokerClient(INHERITED_FD.requests);
  let channel: Channel<ServerMethods> | undefined;
  const log = createLog(
    () => service.settings?.logLevel ?? "info",
    (level, event, fields) => channel?.isBlocked === false && channel.log({ level, event, fields }),
  );
  const { service, methods } = createUnprivilegedService({
    clock,
    log,
    openSocket: {
      udp: (ip, port) => broker.listen("udp", ip, port),
      tcp: (ip, port) => broker.listen("tcp", ip, port),
    },
    accessSandbox: (id) => broker.accessSandbox(id),
  });
  // The broker must restore resolv.conf and retire the redirects while the sockets still answer.
  process.on("SIGTERM", () => broker.shutDown());
  await adoptConnection(INHERITED_FD.channel, {
    ...CHANNEL_SOCKET,
    open(socket) {
      channel = new Channel<ServerMethods>(socket, { methods, onClose: () => exitNow(1) });
    },
  });
  // From here on, an error in one query or timer must not interrupt the answers to all others.
  const logBug = (error: unknown): void =>
    log.error("answering failed", { error: messageOf(error), stack: stackOf(error) });
  process.on("uncaughtException", logBug).on("unhandledRejection", logBug);
}

/** Returns the cause of a failure. The process still serves, so that no upgrade leaves a host without DNS. */
function tryDropPrivileges(): string | undefined {
  try {
    return void dropPrivileges(selectDnsUser(linuxFiles));
  } catch (error) {
    return messageOf(error);
  }
}

function createUnprivilegedService(environment: Omit<ServiceEnvironment, "isAgentPresent">): {
  readonly service: DnsService;
  readonly methods: Implementation<ServerMethods>;
} {
  const privilegeProblem = tryDropPrivileges();
  let isAgentPresent = false;
  let batches: Iterator<readonly Update[]> | undefined;
  const service = new DnsService({ ...environment, isAgentPresent: () => isAgentPresent });
  const memory = scheduleRelease(clock, releaseMemory);
  const methods: Implementation<ServerMethods> = {
    begin: () => service.replica.begin(),
    update(updates) {
      memory.record(updates.length);
      service.update(updates);
    },
    setAgentPresent(isPresent) {
      isAgentPresent = isPresent;
    },
    readBatch(position) {
      if (position === "first") batches = service.replica.listBatches();
      return batches?.next().value;
    },
    getPrivilegeProblem: () => privilegeProblem,
    serve: () => service.serve(),
    complete: () => service.complete(),
    report: () => service.report(),
    explain: (question) => service.explain(question),
    lookUp: (question) => service.lookUp(question),
    probe: (request) => service.probe(request),
    stop: () => service.stop(),
    openSandbox: (sandbox) => service.sandboxes.openSandbox(sandbox),
    updateSandbox: (sandbox) => service.sandboxes.updateSandbox(sandbox),
    drainSandbox: (id) => service.sandboxes.drainSandbox(id),
    closeSandbox: (id) => service.sandboxes.closeSandbox(id),
  };
  return { service, methods };
}
