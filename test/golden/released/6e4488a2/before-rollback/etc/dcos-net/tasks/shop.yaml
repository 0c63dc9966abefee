tasks: # the shop
  - { name: shop, groups: [web], addresses: [10.9.0.1] }
