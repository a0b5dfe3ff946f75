import { PassThrough } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import { expect } from 'chai';
import { Dispatcher } from '../../../../tui/gateway/dispatcher.js';
import { GATEWAY_LIMITS } from '../../../../tui/gateway/limits.js';

const { transfers_max, requests_max, buffered_bytes_max } = GATEWAY_LIMITS;
const LARGE_BODY = Buffer.alloc(1 << 20);

for (const [resource, takes, body, count] of [
  ['upload slots', 'file', Buffer.alloc(1), transfers_max],
  ['request slots of a route', 'value', Buffer.alloc(1), requests_max],
  ['memory for bodies', 'value', LARGE_BODY, buffered_bytes_max / LARGE_BODY.length],
] as const)
  describe(`a gateway in which the slow uploads of one caller hold all ${resource}`, () => {
    const pool = { authenticate: async (hash: string) => ({ hash, requestCount: 0 }) };
    const run = ({ request }: { request: PassThrough }) => request.toArray();
    const route = { path: '/upload', method: 'PUT', takes, run };
    const handle = new Dispatcher({ pool } as never).createHandler(route as never);
    const uploads: PassThrough[] = [];

    /** Starts uploads that never end, and returns how many the gateway has accepted. */
    async function upload(authorization: string, remoteAddress: string, attempts: number): Promise<number> {
      let accepted = attempts;
      const socket = Object.assign(new PassThrough(), { remoteAddress });
      for (let i = 0; i < attempts; i++) {
        const raw = Object.assign(new PassThrough(), { headers: { authorization }, socket });
        uploads.push(raw.on('error', () => {}));
        raw.write(body);
        handle({ raw, headers: raw.headers, params: {}, query: {} } as never, {} as never).catch(() => accepted--);
      }
      await setImmediate();
      return accepted;
    }

    beforeEach(async () => expect(await upload('slow', 'host', count + 1)).to.equal(count));
    afterEach(async () => {
      for (const request of uploads.splice(0)) request.destroy(new Error('aborted'));
      await setImmediate();
    });

    it('accepts a request with another secret, and one from another address', async () => {
      expect([await upload('other', 'host', 1), await upload('slow', 'other', 1)]).to.deep.equal([1, 1]);
    });

    it('limits each further caller, and all of them together', async () => {
      const accepted: number[] = [];
      for (const secret of 'abcde') accepted.push(await upload(secret, 'host', count / 16));
      expect(accepted).to.deep.equal([...Array(4).fill(count / 32), 0]);
    });
  });
