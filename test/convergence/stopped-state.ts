import { isVxlanFilter } from "./observe.ts";

const TENANT_TABLE = /^table inet dcos_(?:overlay|policy)$/;
const RAW_CHAIN = /^table inet dcos_tunnel chain (?:prerouting|output)\b/;
const UNTRACKING = /^table inet dcos_tunnel chain (?:leaving\b|arriving: .* notrack )/;

/**
 * Predicts the state that a clean stop leaves. The agent removes the VXLAN filter unless a tenant or the setting
 * requires it. A filter that stays no longer exempts packets from connection tracking. The NAT anchor ends with
 * its process.
 */
export function predictStoppedState(running: readonly string[], isFilterOn: boolean): string[] {
  const isKept = isFilterOn || running.some((line) => TENANT_TABLE.test(line));
  const lasting = running.filter((line) => !line.startsWith("table inet dcos_nat"));
  return isKept ? withoutUntracking(lasting) : withoutFilter(lasting);
}

function withoutUntracking(running: readonly string[]): string[] {
  let position = 0;
  return running
    .filter((line) => !RAW_CHAIN.test(line) && !UNTRACKING.test(line))
    .map((line) => line.replace(/(?<=^table inet dcos_tunnel chain arriving: #)\d+/, () => String(++position)));
}

/** If the filter's base chains ran the DNS rules, the DNS table gets its own. */
function withoutFilter(running: readonly string[]): string[] {
  const shared = running.filter((line) => RAW_CHAIN.test(line) && !line.includes(" goto "));
  const moved = shared.some((line) => line.endsWith("jump queries")) ? shared : [];
  return [...running.filter((line) => !isVxlanFilter(line)), ...moved.map((line) => line.replace("tunnel", "dns"))];
}
