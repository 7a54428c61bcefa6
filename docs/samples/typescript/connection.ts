// How the samples connect. Like the command line, they read THALWEG_CA, THALWEG_USER,
// THALWEG_PASSWORD_FILE and THALWEG_TOKEN_FILE.
import { readFileSync } from "node:fs";
import { basename } from "node:path";
import { setTimeout } from "node:timers/promises";
import { ConnectError, type Interceptor, type Transport } from "@connectrpc/connect";
import { createGrpcTransport } from "@connectrpc/connect-node";

const roots = process.env.THALWEG_CA;
const user = process.env.THALWEG_USER;
const passwordFile = process.env.THALWEG_PASSWORD_FILE;
const tokenFile = process.env.THALWEG_TOKEN_FILE;
const secret = (file = "") => readFileSync(file, "utf8").replace(/^\uFEFF|[\r\n]+$/g, "");

// The file is read for each call, because a token is replaced before it expires.
const logIn: Interceptor = (next) => (request) => {
  const login = user
    ? `Basic ${Buffer.from(`${user}:${secret(passwordFile)}`).toString("base64")}`
    : `Bearer ${secret(tokenFile)}`;
  request.header.set("authorization", login);
  return next(request);
};

export function fail(message: string): never {
  console.error(message);
  process.exit(1);
}

export function readArguments(...names: string[]): string[] {
  const [, program, ...given] = process.argv;
  if (given.length !== names.length) fail(`usage: ${basename(program)} ${names.join(" ")}`);
  return given;
}

/** A login is only ever sent over TLS. */
export function open(address: string): Transport {
  return createGrpcTransport({
    baseUrl: `${roots || user || tokenFile ? "https" : "http"}://${address}`,
    nodeOptions: roots ? { ca: readFileSync(roots) } : {},
    interceptors: user || tokenFile ? [logIn] : [],
    // Without these pings, a connection that has gone silent is waited on for ever.
    pingIntervalMs: 5000,
    pingTimeoutMs: 5000,
  });
}

/** Runs `work`, and again after a passing error. `signal` ends the calls of a run that is over. */
export async function repeat<T>(work: (signal: AbortSignal) => Promise<T>): Promise<T> {
  for (;;) {
    const run = new AbortController();
    try {
      return await work(run.signal);
    } catch (error) {
      if (!(error instanceof ConnectError)) throw error;
      // An error of the connection has no such metadata.
      if (error.metadata.get("thalweg-retriable") === "false") fail(error.rawMessage);
      console.error("starting over:", error.message);
      run.abort();
    }
    await setTimeout(500);
  }
}
