# Starts a MariaDB server whose user `app` may connect only from the hostname $CLIENT.
set -eu

options=(--no-defaults --datadir=/data --user=root --innodb-buffer-pool-size=16M --innodb-log-file-size=8M)
[ -d /data/mysql ] || mariadb-install-db "${options[@]}" --skip-test-db
cat >/tmp/init.sql <<END
create database if not exists app;
create table if not exists app.events (name varchar(40) primary key);
create user if not exists 'app'@'$CLIENT';
grant all on app.* to 'app'@'$CLIENT';
END
exec mariadbd "${options[@]}" --socket=/tmp/socket --init-file=/tmp/init.sql
