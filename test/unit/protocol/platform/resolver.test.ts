/** Tests the sharing and caching of DNS lookups, and the errors of outgoing sockets. */
import type { LookupAddress } from 'node:dns';
import { expect } from 'chai';
import { flattenAggregateError } from '../../../../protocol/platform/real-env.js';
import { createResolver, type ResolverDependencies } from '../../../../protocol/platform/resolver.js';
import { classifySocketError } from '../../../../protocol/wire/failure-cause.js';

function createErrnoError(code: string, message = code): NodeJS.ErrnoException {
  return Object.assign(new Error(message), { code });
}

function resolverWithFakeDns() {
  const lookups: { host: string; done: Parameters<ResolverDependencies['lookup']>[1] }[] = [];
  const timers = new Set<() => void>();
  const results: string[] = [];
  const resolver = createResolver({
    lookup: (host, done) => lookups.push({ host, done }),
    after(_, task) {
      timers.add(task);
      return { cancel: () => timers.delete(task) };
    },
    random: () => 0.5,
  });
  return {
    lookups,
    results,
    resolve: (host: string) =>
      resolver.destination({ host, port: 1 }).lookup(host, { all: true }, (error, found) => {
        results.push(error?.code ?? (found as LookupAddress[]).map(({ address }) => address).join());
      }),
    respond: (...addresses: string[]) =>
      lookups.shift()?.done(
        null,
        addresses.map((address) => ({ address, family: 4 })),
      ),
    fail: (code: string) => lookups.shift()?.done(createErrnoError(code), []),
    fireTimers() {
      for (const task of [...timers]) task();
    },
  };
}

describe('DNS resolver', () => {
  it('shares one lookup among concurrent connection attempts, and starts a new one afterwards', () => {
    const { resolve, respond, results } = resolverWithFakeDns();
    resolve('a');
    resolve('a');
    respond('127.0.0.1');
    resolve('a');
    respond('127.0.0.2');
    expect(results).to.deep.equal(['127.0.0.1', '127.0.0.1', '127.0.0.2']);
  });

  it('runs at most two lookups at a time', () => {
    const { resolve, respond, lookups } = resolverWithFakeDns();
    for (const host of ['a', 'b', 'c', 'd']) resolve(host);
    expect(lookups.map(({ host }) => host)).to.deep.equal(['a', 'b']);
    respond('127.0.0.1');
    expect(lookups.map(({ host }) => host)).to.deep.equal(['b', 'c']);
  });

  it("returns the previously resolved addresses while a lookup is slow, and that lookup's result on the next attempt", () => {
    const { resolve, respond, fireTimers, results } = resolverWithFakeDns();
    for (const address of ['127.0.0.1', '127.0.0.2', '127.0.0.3']) {
      resolve('a');
      fireTimers();
      respond(address);
    }
    expect(results).to.deep.equal(['127.0.0.1', '127.0.0.1', '127.0.0.2']);
  });

  it('uses the previous result if DNS fails, but not if the name no longer exists', () => {
    const { resolve, respond, fail, results } = resolverWithFakeDns();
    resolve('a');
    respond('127.0.0.1');
    for (const code of ['EAI_AGAIN', 'ENOTFOUND', 'EAI_AGAIN']) {
      resolve('a');
      fail(code);
    }
    expect(results).to.deep.equal(['127.0.0.1', '127.0.0.1', 'ENOTFOUND', 'EAI_AGAIN']);
  });

  it('varies the order of addresses on later connection attempts', () => {
    const { resolve, respond, results } = resolverWithFakeDns();
    for (let i = 0; i < 2; i++) {
      resolve('a');
      respond('127.0.0.1', '127.0.0.2');
    }
    expect(results).to.deep.equal(['127.0.0.1,127.0.0.2', '127.0.0.2,127.0.0.1']);
  });
});

describe('errors of outgoing sockets', () => {
  it('classifies each error code by cause', () => {
    const codes = ['ENOTFOUND', 'EAI_AGAIN', 'ECONNREFUSED', 'ETIMEDOUT', 'EHOSTUNREACH', 'CERT_HAS_EXPIRED', ''];
    const causes = codes.map((code) => classifySocketError(createErrnoError(code)));
    expect(causes).to.deep.equal(['dns', 'dns', 'refused', 'timeout', 'network', 'certificate', 'certificate']);
  });

  it('combines the errors of all addresses of a host name into one message', () => {
    const error = flattenAggregateError(
      new AggregateError([createErrnoError('ECONNREFUSED', 'one'), createErrnoError('ETIMEDOUT', 'two')]),
    );
    expect(error).to.include({ message: 'one, two', code: 'ETIMEDOUT' });
  });
});
