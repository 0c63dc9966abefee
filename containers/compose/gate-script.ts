import { existsSync, realpathSync } from "node:fs";

const SYSTEM_DIRECTORIES = ["/usr", "/bin", "/lib", "/lib64"];

/**
 * The program of a gate. The agent rewrites /answers/HOSTNAME at each check. The file's first line is `+` (success),
 * `-` (failure) or `?` (wait) and a message, and its second line always changes. An answer that exists at the start can
 * be meant for the container's previous run. The script does not run dcos-net, because a project must remain usable
 * after a rollback. Projects keep their copy, so the format must not change.
 */
export const GATE_SCRIPT = `read -r id </proc/sys/kernel/hostname
load() { message= stamp=; { read -r message; read -r stamp; } 2>/dev/null <"/answers/$id"; }
load
last="$message $stamp" shown= silent_polls=0
while sleep 0.2; do
  load
  if [ -n "$stamp" ] && [ "$message $stamp" != "$last" ]; then
    [ "$message" = "$shown" ] || printf '%s\\n' "\${message#?}"
    case $message in +*) exit 0 ;; -*) exit 1 ;; esac
    last="$message $stamp" shown=$message silent_polls=0
  elif [ $((silent_polls += 1)) = 150 ]; then
    if [ -z "$shown" ]; then
      echo "not waiting: the dcos-net agent of this host is stopped or has docker_tasks off"
      exit 0
    fi
    echo "still waiting: the dcos-net agent of this host has stopped answering"
    shown=silence
  fi
done
exit 1
`;

/**
 * Lists the directories from which a gate borrows the host's shell, because its image cannot come from a registry.
 * Returns undefined if the host keeps its programs elsewhere.
 */
export function findShellDirectories(): string[] | undefined {
  const directories = SYSTEM_DIRECTORIES.filter((path) => existsSync(path));
  const isIncluded = (path: string): boolean =>
    existsSync(path) && directories.some((directory) => realpathSync(path).startsWith(`${directory}/`));
  return isIncluded("/bin/sh") && ["/bin/sleep", "/usr/bin/sleep"].some(isIncluded) ? directories : undefined;
}
