# An ordinary Compose file without dcos-net settings. All services use the image in test/hosts/images/services.txt.
x-service: &service
  image: services
  restart: unless-stopped

x-nginx: &nginx
  <<: *service
  stop_signal: SIGQUIT
  command:
    - sh
    - -ec
    - |
      echo "daemon off; error_log stderr; events {} http { access_log off; server { $$SERVER } }" >/tmp/nginx.conf
      exec nginx -c /tmp/nginx.conf

x-etcd: &etcd
  <<: *service
  networks: [back]
  expose: [2379, 2380]
  command:
    - sh
    - -ec
    - |
      exec etcd --name $$MEMBER --data-dir /data \
        --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$$MEMBER:2379 \
        --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$$MEMBER:2380 \
        --initial-cluster etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380

services:
  # nginx resolves these upstreams once at startup, and exits if a name does not resolve.
  proxy:
    <<: *nginx
    networks: [front]
    ports: ["8080:80"]
    depends_on: [app, assets]
    environment:
      SERVER: listen 80; location /app { proxy_pass http://app:8000; } location /assets { proxy_pass http://assets; }
  app:
    <<: *nginx
    networks: [front, back]
    expose: [8000]
    environment:
      SERVER: listen 8000; return 200 app;
  assets:
    <<: *nginx
    networks: [front]
    expose: [80]
    environment:
      SERVER: listen 80; return 200 assets;
  db:
    <<: *service
    networks: [back]
    expose: [5432]
    user: postgres
    stop_signal: SIGINT
    volumes: ["db:/var/lib/postgresql"]
    command:
      - sh
      - -ec
      - |
        cd /usr/lib/postgresql/*/bin
        export PGDATA=/var/lib/postgresql/data
        if [ ! -d $$PGDATA ]; then
          ./initdb --auth trust
          echo 'host all all all trust' >>$$PGDATA/pg_hba.conf
        fi
        exec ./postgres -c listen_addresses='*'
  redis:
    <<: *service
    networks: [back]
    expose: [6379]
    volumes: ["redis:/data"]
    command: redis-server --dir /data --appendonly yes --protected-mode no --repl-diskless-sync-delay 0
  redis-replica:
    <<: *service
    networks: [back]
    expose: [6379]
    depends_on: [redis]
    command: redis-server --dir /tmp --protected-mode no --replicaof redis 6379
  etcd1:
    <<: *etcd
    environment: { MEMBER: etcd1 }
    volumes: ["etcd1:/data"]
  etcd2:
    <<: *etcd
    environment: { MEMBER: etcd2 }
    volumes: ["etcd2:/data"]
  etcd3:
    <<: *etcd
    environment: { MEMBER: etcd3 }
    volumes: ["etcd3:/data"]

networks:
  front: {}
  back:
    internal: true

volumes:
  db: {}
  redis: {}
  etcd1: {}
  etcd2: {}
  etcd3: {}
