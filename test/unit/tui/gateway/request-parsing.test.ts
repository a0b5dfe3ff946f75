import type { IncomingMessage } from 'node:http';
import { PassThrough } from 'node:stream';
import { expect } from 'chai';
import * as fc from 'fast-check';
import * as z from 'zod';
import { ConcordError } from '../../../../protocol/errors.js';
import { RequestBody } from '../../../../tui/gateway/bodies.js';
import { createBrowserGuard } from '../../../../tui/gateway/browser-guard.js';
import { checkReadConditions, selectRange, writeConditionally } from '../../../../tui/gateway/conditions.js';
import { scanJson } from '../../../../tui/gateway/json-scan.js';
import { GATEWAY_LIMITS } from '../../../../tui/gateway/limits.js';
import { prefers } from '../../../../tui/gateway/media-types.js';
import { createParser } from '../../../../tui/gateway/validation.js';
import { tryOr } from '../../../../tui/platform/control-flow.js';
import { parseJson } from '../../../../tui/syntax/json.js';

describe("the gateway's scan of JSON", () => {
  it("refuses the same numbers and keys as the CLI's parser", async () => {
    const number = fc.stringMatching(/^-?[1-9]\d{0,19}(\.\d{1,4})?(e[+-]?\d{1,3})?$/);
    const keys: string[] = ['"__proto__"', '"\\u005f_proto__"', '"\\"__proto__"', '"\\\\"', '"9007199254740993"'];
    const property = fc.property(fc.constantFrom(...keys), number, (name, value) => {
      const text = `{${name} : [${value}, "__proto__"]}`;
      expect(tryOr(() => scanJson(text, 100) > 0, false)).to.equal(tryOr(() => Boolean(parseJson(text)), false));
    });
    await fc.assert(property, {
      seed: 1,
      numRuns: 1000,
      examples: [
        ['"n"', '9007199254740993'],
        ['"n"', '1e-999'],
      ],
    });
  });

  it('refuses a field that appears twice, however it is escaped', () => {
    for (const text of [
      '{"a":1,"body":{"b":[]},"a":2}',
      '{"a":1,"\\u0061" :2}',
      '{"jobs":[{"body":1},{"body":{},"a":1,"a":2}]}',
      '{"jobs":[{"body":1,"headers":{"a":"1","a":"2"}}]}',
    ])
      expect(() => scanJson(text, 100, true), text).to.throw('the field "a" appears twice');
  });

  it('accepts equal keys in different objects and inside a value', () => {
    const value = '[{"a":1,"a":{"b":1,"b":2}}]';
    const fields = `{"a":"a","jobs":[{"a":1},{"a":1,"body":${value}}],"result":${value},"progress":${value}}`;
    expect(() => scanJson(fields, 100, true)).to.not.throw();
    expect(() => scanJson(value, 100)).to.not.throw();
  });

  it('counts items outside strings, and stops at the limit', () => {
    expect(scanJson('{"a,[":[[1],{},"\\":"]}', 7)).to.equal(7);
    expect(() => scanJson('[[[[0]]]]', 4)).to.throw('more than 4 items');
    expect(() => scanJson(`{${'"":0,'.repeat(200_000)}`, 1e6)).to.throw('keys');
  });
});

describe("the gateway's validation", () => {
  it('stops at the first invalid item of a list', () => {
    let checks = 0;
    const item = z.preprocess(() => `${checks++}`, z.int());
    expect(() => createParser('body', { ids: z.array(item) })({ ids: Array(1000).fill(0) })).to.throw('`ids.0`');
    expect(checks).to.equal(1);
  });

  it('names an unknown field rather than the missing field that it misspells', () => {
    expect(() => createParser('body', { receipt: z.string() })({ reciept: '' })).to.throw('"reciept"');
  });

  it('counts the bodies of unfinished requests, and admits a small body at their limit', async () => {
    const bodies: RequestBody[] = [];
    const read = (bytes: Buffer) => {
      const body = new RequestBody(Object.assign(new PassThrough().end(bytes), { headers: {} }) as never, 'caller');
      bodies.push(body);
      return body.readValue().then(
        () => 200,
        ({ status }) => status,
      );
    };
    const large = Buffer.alloc(GATEWAY_LIMITS.body_bytes_max);
    for (let bytes = 0; bytes < GATEWAY_LIMITS.buffered_bytes_max; bytes += large.length) await read(large);
    const statuses = [await read(large), await read(Buffer.alloc(100))];
    for (const body of bodies) body.release();
    expect([...statuses, await read(large)]).to.deep.equal([429, 200, 200]);
    bodies.at(-1)?.release();
  });
});

describe("the gateway's headers", () => {
  for (const [accept, isText] of [
    ['Text/Plain; charset=utf-8', true],
    ['text/*', true],
    ['application/json;q=0.5, text/plain', true],
    ['application/json; Q=0, */*', true],
    ['application/json, text/plain, */*', false],
    ['text/plain;q=0, text/*', false],
    ['text/plain;q=0.1, text/plain;charset="UTF-8", application/json;q=0.5', true],
    ['text/plain;format=flowed, text/plain;q=0.1, application/json;q=0.5', false],
    ['text/plain;format=fixed;q=0, text/*, application/json;q=0.5', true],
    ['text/plain;format=flowed, */*;q=0.5', true],
    ['text/plain;note=";q=0", application/json;q=.2', true],
    ['application/json;q=1.2.3, text/plain;q=7,,', false],
    ['image/png;note="a,text/plain;"', false],
  ] as const)
    it(`selects ${isText ? 'text' : 'JSON'} for Accept: ${accept}`, () =>
      expect(prefers(accept, 'text/plain', 'application/json')).to.equal(isText));

  it('selects bytes if Accept lists JSON first with the same weight, as Axios does', () => {
    expect(prefers('application/json, text/plain, */*', 'application/json', 'application/octet-stream')).to.equal(
      false,
    );
  });

  it('selects the whole file for a suffix range that is longer than the file', () => {
    expect(selectRange('bytes=-500', 100)).to.deep.equal({ start: 0, end: 99 });
  });

  it('ignores several ranges, an unknown unit, and a suffix range of an empty file', () => {
    for (const range of ['bytes=0-1,5-6', 'items=5-', 'bytes=-1'])
      expect(selectRange(range, 0), range).to.equal(undefined);
  });

  it('finds a weak tag in a list, but not a version inside another tag', () => {
    const statusFor = (tags: string) => checkReadConditions({ 'if-none-match': tags }, 5)?.status;
    expect(['"4",, W/"5"', '"a,5"', '"55"'].map(statusFor)).to.deep.equal([304, undefined, undefined]);
  });

  it('repeats a write with If-Match: * if another write has come first', async () => {
    let version = 1;
    const call = { request: { headers: { 'if-match': '*' } }, options: { timeout_ms: 60_000 } };
    const write = async ({ ifVersion }: { ifVersion?: number }) =>
      version++ === 1 ? Promise.reject(new ConcordError('CONFLICT')) : ifVersion;
    expect(await writeConditionally(call as never, async () => ({ version }), write)).to.equal(2);
  });

  it('accepts the Host of a default proxy only in HTTP/1.0, and no public name or other origin', () => {
    const check = createBrowserGuard('127.0.0.1:7180', () => false);
    const isAllowed = (headers: object, httpVersion = '1.0') =>
      check({ headers, httpVersion } as IncomingMessage, true) === undefined;
    for (const host of [undefined, 'concord_gateways', 'Gateway:7180'])
      expect([isAllowed({ host }), isAllowed({ host }, '1.1')], host).to.deep.equal([true, false]);
    for (const host of ['page.test', 'page.', '10.0.0.1']) expect(isAllowed({ host }), host).to.equal(false);
    expect(isAllowed({ host: 'gateways', origin: 'https://page.test', 'sec-fetch-site': 'same-origin' })).to.equal(
      false,
    );
  });
});
