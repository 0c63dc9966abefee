# An ordinary Compose file without dcos-net settings. All services use the image in test/hosts/images/applications.txt.
x-service: &service
  image: applications
  restart: unless-stopped

x-mariadb: &mariadb
  <<: *service
  expose: [3306]
  command: bash /project/mariadb.sh

# The first connection races the client's name, and MariaDB caches a failed reverse lookup until it restarts.
x-client: &client
  <<: *service
  stop_signal: SIGKILL
  command: [sh, -c, 'mariadb --host $$SERVER --user app --execute "select 1"; exec sleep infinity']

x-cassandra: &cassandra
  <<: *service
  expose: [7000, 9042]
  command: bash /project/cassandra.sh

services:
  # Each replica is named by its own address, and finds the others in DNS.
  erlang:
    <<: *service
    command:
      - sh
      - -c
      - |
        exec erl +S 1 +sbwt none -noinput -name app@$$(hostname -i) -setcookie test -eval '
          (fun Join() ->
            {ok, Addresses} = inet:getaddrs("erlang", inet),
            [net_adm:ping(list_to_atom("app@" ++ inet:ntoa(Address))) || Address <- Addresses],
            timer:sleep(2000),
            Join()
          end)()'
  # JGroups' own chat program with the default stack, which has no list of peers. It sends each line of /tmp/input.
  jgroups:
    <<: *service
    volumes: ["./jgroups:/jars:ro"]
    command:
      - sh
      - -c
      - |
        rm -f /tmp/input; mkfifo /tmp/input
        exec java -Xmx64m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.net.preferIPv4Stack=true -cp '/jars/*' \
          org.jgroups.demos.Chat <>/tmp/input
  db1:
    <<: *mariadb
    environment: { CLIENT: client1.apps_default }
    volumes: [".:/project:ro", "db1:/data"]
  db2:
    <<: *mariadb
    environment: { CLIENT: client2.apps_default }
    volumes: [".:/project:ro", "db2:/data"]
  client1:
    <<: *client
    container_name: client1
    environment: { SERVER: db1 }
  client2:
    <<: *client
    container_name: client2
    environment: { SERVER: db2 }
  cassandra1:
    <<: *cassandra
    environment: { TOKEN: "1" }
    volumes: [".:/project:ro", "cassandra1:/data"]
  cassandra2:
    <<: *cassandra
    environment: { TOKEN: "2" }
    volumes: [".:/project:ro", "cassandra2:/data"]
  cassandra3:
    <<: *cassandra
    environment: { TOKEN: "3" }
    volumes: [".:/project:ro", "cassandra3:/data"]

volumes:
  db1: {}
  db2: {}
  cassandra1: {}
  cassandra2: {}
  cassandra3: {}
