/**
 * A NestJS application with @nestjs/bullmq and Bull Board. The preload `concord/bullmq/register` runs it on Concord.
 * Run it with `npm run example:nestjs -- [NODES] [PORT]` (default: 127.0.0.1:7101 and 3000).
 *
 *   POST /emails    add one job for each address in a JSON array; returns the job ids
 *   GET /queues     Bull Board
 */
import { NestFactory } from '@nestjs/core';
import { AppModule } from './app.module.js';

const [port = '3000'] = process.argv.slice(2);

const app = await NestFactory.create(AppModule, { logger: ['error', 'warn'] });
// Bull Board has no authentication, so the application listens on loopback only.
await app.listen(port, '127.0.0.1');
console.log(`${await app.getUrl()}/queues`);

// Graceful shutdown: the workers finish their active jobs.
await new Promise((resolve) => process.once('SIGINT', resolve).once('SIGTERM', resolve));
await app.close();
