import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/**
 * Emulates the DC/OS Admin Router: nginx proxies `/net/` to the agent API over HTTP/1.0 with the same headers. It
 * listens on loopback port 80 in a network namespace.
 */
export class AdminRouter {
  readonly #directory = mkdtempSync(join(tmpdir(), "dcos-net-router-"));
  readonly #nginx: Bun.Subprocess;

  constructor(netns: string) {
    const config = join(this.#directory, "nginx.conf");
    const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    const text = `
daemon off;
worker_processes 1;
pid ${this.#directory}/pid;
events {}
http {
  access_log off;
  ${paths.map((name) => `${name}_temp_path ${this.#directory}/${name};`).join("\n  ")}
  server {
    listen 127.0.0.1:80;
    location /net/ {
      proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
      proxy_set_header X-Forwarded-Proto $scheme;
      proxy_set_header X-Real-IP $remote_addr;
      proxy_set_header Host $http_host;
      proxy_pass http://127.0.0.1:62080/;
    }
  }
}
`;
    const script = `cat >"$1" && exec nsenter --net="$2" nginx -e stderr -c "$1"`;
    this.#nginx = Bun.spawn(["sh", "-c", script, "sh", config, netns], {
      stdio: [Buffer.from(text), "inherit", "inherit"],
    });
  }

  async close(): Promise<void> {
    this.#nginx.kill();
    await this.#nginx.exited;
    rmSync(this.#directory, { recursive: true });
  }
}
