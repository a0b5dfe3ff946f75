/** Tests the conversion of thrown values and their causes to a reason and a stack trace. */
import { once } from 'node:events';
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import { describeError } from '../../../../../protocol/client/queues/workers/error-description.js';
import { emitErrorWarning } from '../../../../../protocol/client/session/callbacks.js';

const reasonOf = (error: unknown) => describeError(error)[0];
const causedBy = (cause: unknown) => new Error('failed', { cause });

/** Takes over the listeners of `warning`, because Node.js prints the warning in one of them. */
async function warningOf(thrown: unknown): Promise<string> {
  const listeners = process.listeners('warning');
  process.removeAllListeners('warning');
  emitErrorWarning('failed', thrown);
  const [{ message }] = await once(process, 'warning');
  for (const listener of listeners) process.on('warning', listener);
  return message;
}

describe('the description of a thrown value', () => {
  it('is the message and the stack trace of an error without a cause', () => {
    const error = Object.assign(new Error('m'.repeat(300)), { stack: 's'.repeat(3000) });
    expect(describeError(error)).to.deep.equal([
      `${'m'.repeat(240)}... [truncated]`,
      `${'s'.repeat(1985)}... [truncated]`,
    ]);
  });

  it('keeps a text in the stack only if it is too long for the reason', () => {
    expect(describeError('m'.repeat(255))).to.deep.equal(['m'.repeat(255), '']);
    expect(describeError('m'.repeat(256))).to.deep.equal([`${'m'.repeat(240)}... [truncated]`, 'm'.repeat(256)]);
    expect(describeError('m'.repeat(2001))[1]).to.equal(`${'m'.repeat(1985)}... [truncated]`);
  });

  it('includes the message and the stack trace of each cause', () => {
    const root = Object.assign(new Error('refused'), { stack: 'C' });
    const cause = Object.assign(new Error('no connection', { cause: root }), { stack: 'B' });
    expect(describeError(Object.assign(causedBy(cause), { stack: 'A' }))).to.deep.equal([
      'failed; caused by: no connection; caused by: refused',
      'A\nCaused by: B\nCaused by: C',
    ]);
  });

  it('truncates a long message and a long stack trace instead of the cause', () => {
    const cause = Object.assign(new Error('disk full'), { stack: 'Error: disk full\n    at write' });
    const [reason, stack] = describeError(new Error('😀'.repeat(5000), { cause }));
    expect(reason)
      .to.have.length(255)
      .and.match(/; caused by: disk full$/);
    expect(stack)
      .to.have.length(2000)
      .and.match(/\nCaused by: Error: disk full\n {4}at write$/);
    expect(reason + stack).to.not.match(/\p{Surrogate}/u);
  });

  it('includes the first three errors of an AggregateError, also from another realm', () => {
    const source = "new AggregateError(['a', 'b', 'c', 'd'].map((message) => new Error(message)))";
    expect(reasonOf(runInNewContext(source))).to.equal('AggregateError; caused by: a; and: b; and: c');
  });

  it('includes a cause that is not an error, without its nested objects', () => {
    expect(reasonOf(causedBy('timeout'))).to.equal('failed; caused by: timeout');
    expect(reasonOf(causedBy(0))).to.equal('failed; caused by: 0');
    expect(reasonOf(causedBy(null))).to.equal('failed');
    expect(reasonOf(causedBy({ status: 503, headers: { authorization: 'secret' } }))).to.equal(
      'failed; caused by: { status: 503, headers: [Object] }',
    );
  });

  it('lists each error of a cycle once', () => {
    const inner = new Error('inner');
    inner.cause = causedBy(inner);
    expect(reasonOf(inner.cause)).to.equal('failed; caused by: inner');
  });

  it('keeps the root cause of a long chain', () => {
    let error = new Error('root');
    for (let i = 0; i < 20; i++) error = causedBy(error);
    expect(reasonOf(error)).to.equal(`failed${'; caused by: failed'.repeat(3)}; ...; caused by: root`);
  });

  it('ends an endless chain of causes', () => {
    const endless = (): object => Object.defineProperty({ message: 'again' }, 'cause', { get: endless });
    expect(reasonOf(endless())).to.match(/^again; caused by: again/);
  });

  it('keeps the readable parts if a getter or a proxy throws', () => {
    const get = () => {
      throw new Error('getter');
    };
    expect(reasonOf(Object.defineProperty(new Error('failed'), 'cause', { get }))).to.equal('failed');
    const { proxy, revoke } = Proxy.revocable({}, {});
    revoke();
    expect(reasonOf(causedBy(proxy))).to.match(/^failed; caused by: ./);
  });

  const circular: Record<string, unknown> = { status: 502 };
  circular['self'] = circular;
  const fail = () => {
    throw new Error('getter');
  };
  const NON_ERRORS: Record<string, [thrown: unknown, reason: string]> = {
    'a plain object': [{ status: 502, headers: { authorization: 'secret' } }, '{ status: 502, headers: [Object] }'],
    'an array': [[{ path: 'to', request: {} }, 'late'], "[ { path: 'to', request: {} }, 'late' ]"],
    'an object with credentials': [
      { host: 'db', password: "it's", 'x-api-key': 'k', tokens: 5 },
      "{ host: 'db', password: [redacted], 'x-api-key': [redacted], tokens: 5 }",
    ],
    'an object with a custom inspector in a field': [
      { headers: new Headers({ 'x-session': 'hidden' }) },
      '{ headers: Headers {} }',
    ],
    'a fetch response': [new Response('', { status: 502, headers: { 'set-cookie': 'a' } }), 'Response { status: 502 }'],
    'a Map': [new Map([['to', { code: 5 }]]), "Map(1) { 'to' => { code: 5 } }"],
    'an object without a prototype': [
      Object.assign(Object.create(null), { code: 5 }),
      '[Object: null prototype] { code: 5 }',
    ],
    'a circular object': [circular, '<ref *1> { status: 502, self: [Circular *1] }'],
    'an object whose getter throws': [
      Object.defineProperty({ code: 5 }, 'message', { get: fail, enumerable: true }),
      '{ code: 5, message: [Getter] }',
    ],
    'an object with a long field': [
      { body: 'x'.repeat(1e6), code: 5 },
      `{ body: '${'x'.repeat(100)}'... 999900 more characters, code: 5 }`,
    ],
    'an object with its own toString': [{ toString: () => 'declined' }, 'declined'],
    'an object that cannot be inspected': [
      Object.defineProperty({}, Symbol.toStringTag, { get: fail }),
      'the thrown value cannot be converted to a string',
    ],
  };
  for (const [kind, [thrown, reason]] of Object.entries(NON_ERRORS))
    it(`gives ${kind} the same text as a reason and in a warning`, async () => {
      expect([reasonOf(thrown), await warningOf(thrown)]).to.deep.equal([reason, `failed: ${reason}`]);
    });

  it('truncates a huge value in a warning', async () => {
    const huge = Object.fromEntries(Array.from({ length: 1000 }, (_, i) => [`field${i}`, i]));
    for (const thrown of [huge, 'x'.repeat(1e6)]) expect(await warningOf(thrown)).to.have.length(2008);
  });
});
