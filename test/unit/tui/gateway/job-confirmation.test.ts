/** Tests how the gateway confirms the jobs of a response, against a cluster whose responses the test controls. */
import { expect } from 'chai';
import type { Client } from '../../../../protocol/client/cluster.js';
import { Call, type CallOwner, type CommandPolicy } from '../../../../protocol/client/session/calls/call.js';
import type { OperationOptions } from '../../../../protocol/client/types.js';
import { OPERATIONS } from '../../../../protocol/schema/operations.js';
import { confirmDeliveries } from '../../../../tui/gateway/job-confirmation.js';
import { stub } from '../../../support/stub.js';

describe('the confirmation of jobs in the HTTP gateway', () => {
  let requests: { name: string; fence: unknown }[];
  let lastCall: Call;
  beforeEach(() => {
    requests = [];
  });

  /** The first deliveries fail with `codes`. */
  function confirm(count: number, ...codes: string[]) {
    const request = async (
      name: keyof typeof OPERATIONS,
      _: unknown,
      { fence }: OperationOptions,
      policy?: CommandPolicy,
    ) => {
      const spec = { operation: OPERATIONS[name].number, name: 'q', body: Buffer.alloc(0), fence: '', toResult() {} };
      lastCall = new Call(stub<CallOwner>(), { ...spec, ...policy }, 0, { node: '', isInternal: false });
      requests.push({ name, fence });
      return [[], codes.map((code, position) => [position, code, '', {}])];
    };
    const deliveries = Array.from({ length: count }, (_, i) => [i + 1, 1] as const);
    const cluster = stub<Client>({ request: request as Client['request'] });
    return confirmDeliveries(cluster, deliveries, 0, { queue: 'q', fence: 'a:1' }).catch((error) => error);
  }

  it('sends one command for all jobs of a fenced request', async () => {
    await confirm(1000);
    expect(requests).to.deep.equal([{ name: 'queue.batch', fence: undefined }]);
  });

  it('confirms urgently, so that a backlog of adds cannot delay it until the jobs are requeued', async () => {
    for (const count of [1, 2]) {
      await confirm(count);
      expect(lastCall, `${count} jobs`).to.include({ isUrgent: true, mustRun: true, spansSessions: true });
    }
  });

  it('reports the jobs that were removed or redelivered', async () => {
    expect([...(await confirm(3, 'NOT_FOUND', 'STALE_RECEIPT'))]).to.deep.equal([0, 1]);
  });

  it('fails with the cause if all jobs were requeued first', async () => {
    const error = await confirm(2, 'STALE_RECEIPT', 'STALE_RECEIPT');
    expect(error).to.include({ status: 503, definite: true });
    expect(error.message).to.include('the cluster took more than 30000 ms');
  });

  it('fails with any other error of a job', async () => {
    expect(await confirm(2, 'NOT_FOUND', 'FORBIDDEN')).to.include({ code: 'FORBIDDEN' });
  });
});
