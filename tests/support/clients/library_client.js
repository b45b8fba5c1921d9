// A program that uses etcd through Node's etcd3. See library_client.py for its arguments, input and output.
const assert = require("node:assert");
const fs = require("node:fs");
const readline = require("node:readline");
const { Etcd3 } = require("etcd3");

const KEY = "/app/key";
const LEASE_SECONDS = 3600;

const { port, tls } = JSON.parse(process.argv[3]);
const client = new Etcd3({
  hosts: `https://localhost:${port}`,
  credentials: {
    rootCertificate: fs.readFileSync(`${tls}/ca.crt`),
    certChain: fs.readFileSync(`${tls}/tls.crt`),
    privateKey: fs.readFileSync(`${tls}/tls.key`),
  },
});
let lease;

const commands = {
  async watch(revision) {
    const watcher = client.watch().key(KEY).startRevision(revision).watcher();
    watcher.on("put", (pair) => console.log(`event ${pair.value}`));
    watcher.on("disconnected", () => console.log("ended"));
    watcher.on("error", () => console.log("ended"));
    await new Promise((resolve) => watcher.once("connected", resolve));
  },
  async grant() {
    lease = client.lease(LEASE_SECONDS);
    await lease.grant();
  },
  async renew() {
    assert.equal((await lease.keepaliveOnce()).TTL, LEASE_SECONDS);
  },
};

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [command, ...commandArguments] = line.split(" ");
    try {
      await commands[command](...commandArguments);
      console.log("ok");
    } catch (error) {
      console.log(`error ${String(error).replace(/\s+/g, " ")}`);
    }
  }
}

main();
