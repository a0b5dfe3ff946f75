/** The delivery properties that follow from a queue's settings, unless the job has options of its own. */
import { QUEUE_DEFAULTS } from '../../../../protocol/schema/services/queues/queue-settings.js';
import { RULES_V5 } from '../../../engine/rules.js';
import type { JobFeature, JobProperty } from '../core/job-feature.js';
import type { MessageLifecycle } from '../lifecycle/message-lifecycle.js';

export class TaskProperties implements JobFeature {
  readonly #lifecycle: MessageLifecycle;

  constructor(lifecycle: MessageLifecycle) {
    this.#lifecycle = lifecycle;
  }

  hasDeliveryProperties(queue: string): boolean {
    const { settings, retention } = this.#lifecycle;
    return settings.get(queue).max_deliver !== QUEUE_DEFAULTS.max_deliver || retention.needsTimes(queue);
  }

  deliveryPropertiesOf(queue: string, id: number, isForBullMQ: boolean): JobProperty[] {
    const { rules, events, retryPolicies, retention } = this.#lifecycle;
    if (isForBullMQ || rules.version < RULES_V5) return [];
    const properties: JobProperty[] = [];
    const { created } = events.timelineOf(queue, id);
    if (created > 0) properties.push(['created', created]);
    const { max_deliver } = retryPolicies.policyOf(queue, id);
    if (max_deliver !== QUEUE_DEFAULTS.max_deliver) properties.push(['max_deliver', max_deliver]);
    if (retention.willRetain(queue, id)) properties.push(['needs_result', true]);
    return properties;
  }
}
