services:
  cart:
    image: busybox
    command: httpd -f
  db:
    image: busybox
    command: httpd -f
