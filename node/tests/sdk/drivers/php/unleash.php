<?php

declare(strict_types=1);

use GuzzleHttp\Client;
use GuzzleHttp\Psr7\HttpFactory;
use Symfony\Component\Cache\Adapter\ArrayAdapter;
use Symfony\Component\Cache\Psr16Cache;
use Unleash\Client\Configuration\UnleashContext;
use Unleash\Client\Unleash;
use Unleash\Client\UnleashBuilder;

function start(array $start): Unleash
{
    $builder = UnleashBuilder::create()
        ->withAppName('shop')
        ->withAppUrl("http://{$start['address']}/api")
        ->withInstanceId($start['sdk'])
        ->withHeader('Authorization', $start['key'])
        ->withHttpClient(new Client(['timeout' => $start['timeout_ms'] / 1000]))
        ->withRequestFactory(new HttpFactory())
        ->withCacheHandler(new Psr16Cache(new ArrayAdapter(storeSerialized: false)))
        ->withCacheTimeToLive(1)
        ->withMetricsInterval(1000);
    return ($start['transport'] === 'frontend' ? $builder->withProxy($start['key']) : $builder)->build();
}

function evaluate(Unleash $sdk, array $flag, array $user): array
{
    $context = new UnleashContext(
        currentUserId: $user['userId'] ?? null,
        ipAddress: $user['remoteAddress'] ?? null,
        sessionId: $user['sessionId'] ?? null,
        customContext: $user['properties'] ?? [],
        environment: $user['environment'] ?? null,
        currentTime: $user['currentTime'] ?? null,
    );
    try {
        $variant = $sdk->getVariant($flag['name'], $context);
        return [
            'value' => $sdk->isEnabled($flag['name'], $context),
            'variant' => $variant->isEnabled() ? $variant->getName() : null,
            'payload' => $variant->getPayload()?->getValue(),
        ];
    } catch (Throwable $error) {
        return ['error' => $error->getMessage()];
    }
}
