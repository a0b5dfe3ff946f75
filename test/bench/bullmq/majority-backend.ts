/** BullMQ's Redis backend, with writes that end only when they are on the disks of the primary and one replica. */
import { createRedisBackendFactory, RedisQueueBackend } from 'bullmq';
import { Redis } from 'ioredis';
import { MajorityWait } from '../redis-majority.js';

type ArgumentsOf<Method extends 'execCommand' | 'addJobs' | 'addFlow'> = Parameters<RedisQueueBackend[Method]>;

/** The only script that the loads run and that does not write. Their other reads are plain commands. */
const READ_SCRIPT = 'isFinished';

/** Each backend sends its writes over one connection. */
class MajorityBackend extends RedisQueueBackend {
  #wait: MajorityWait | undefined;

  override execCommand(...[client, script, args]: ArgumentsOf<'execCommand'>): unknown {
    const result = super.execCommand(client, script, args);
    // A pipeline or a transaction only collects the script, and is confirmed as a whole.
    return client instanceof Redis && script !== READ_SCRIPT ? this.#waitOf(client).confirm(result) : result;
  }

  override addJobs(...args: ArgumentsOf<'addJobs'>) {
    return this.#confirmBatch(() => super.addJobs(...args));
  }

  override addFlow(...args: ArgumentsOf<'addFlow'>) {
    return this.#confirmBatch(() => super.addFlow(...args));
  }

  async #confirmBatch<Result>(send: () => Promise<Result>): Promise<Result> {
    const client = await this.connection.client;
    if (!(client instanceof Redis)) throw new Error('majority writes need an ioredis connection');
    return await this.#waitOf(client).confirm(send());
  }

  #waitOf(client: Redis): MajorityWait {
    this.#wait ??= new MajorityWait(client);
    return this.#wait;
  }
}

export const createMajorityBackend = createRedisBackendFactory({ Backend: MajorityBackend });
