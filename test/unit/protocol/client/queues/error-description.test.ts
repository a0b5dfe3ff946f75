/** Tests the conversion of thrown values and their causes to a reason and a stack trace. */
import { runInNewContext } from 'node:vm';
import { expect } from 'chai';
import { describeError } from '../../../../../protocol/client/queues/workers/error-description.js';

const reasonOf = (error: unknown) => describeError(error)[0];
const causedBy = (cause: unknown) => new Error('failed', { cause });

describe('the description of a thrown value', () => {
  it('is the message and the stack trace of an error without a cause', () => {
    const error = Object.assign(new Error('m'.repeat(300)), { stack: 's'.repeat(3000) });
    expect(describeError(error)).to.deep.equal(['m'.repeat(255), 's'.repeat(2000)]);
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
});
