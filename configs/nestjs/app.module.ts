/** The application's queue, producer, worker and dashboard. */
import { BullMQAdapter } from '@bull-board/api/bullMQAdapter';
import { ExpressAdapter } from '@bull-board/express';
import { BullBoardModule } from '@bull-board/nestjs';
import { BullModule, InjectQueue, OnWorkerEvent, Processor, WorkerHost } from '@nestjs/bullmq';
import { BadRequestException, Body, Controller, Module, Post } from '@nestjs/common';
import type { Job, Queue } from 'bullmq';

interface Email {
  readonly to: string;
}

@Controller('emails')
class EmailController {
  readonly #emails: Queue<Email>;

  constructor(@InjectQueue('emails') emails: Queue<Email>) {
    this.#emails = emails;
  }

  @Post()
  async add(@Body() addresses: unknown) {
    if (!Array.isArray(addresses) || addresses.some((to) => typeof to !== 'string'))
      throw new BadRequestException('the body must be a JSON array of email addresses');
    const jobs = await Promise.all(addresses.map((to) => this.#emails.add('welcome', { to })));
    return jobs.map((job) => job.id);
  }
}

@Processor('emails', { concurrency: 32 })
class EmailProcessor extends WorkerHost {
  override async process(job: Job<Email>) {
    console.log(`job ${job.id}: sent to ${job.data.to}`);
  }

  @OnWorkerEvent('error')
  logError(error: Error) {
    console.error(error);
  }
}

@Module({
  imports: [
    // BullMQ requires the Redis options, and Concord's backend ignores them.
    BullModule.forRoot({ connection: {} }),
    BullModule.registerQueue({ name: 'emails' }),
    BullBoardModule.forRoot({ route: '/queues', adapter: ExpressAdapter }),
    BullBoardModule.forFeature({ name: 'emails', adapter: BullMQAdapter }),
  ],
  controllers: [EmailController],
  providers: [EmailProcessor],
})
export class AppModule {}
