services:
  cart:
    image: busybox
    command: httpd -f
