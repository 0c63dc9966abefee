import { openLinux } from "../../kernel/linux.ts";
import { planeWith, servicesOf } from "./vip-nft-plane.ts";

// Programs COUNT virtual IPs into nftables in the current network namespace: bun vip-nft-fill.ts COUNT

planeWith(openLinux(), servicesOf(Number(process.argv[2])));
