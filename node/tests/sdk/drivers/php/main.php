<?php

// The driver of Unleash's SDK for PHP: php main.php KIND ANSWER_FILE. driver.py has the protocol.

declare(strict_types=1);

require getenv('UNLEASH_PHP');
require __DIR__ . '/unleash.php';

// PHP opens a pipe only under this name.
$answers = fopen(str_replace('/dev/fd/', 'php://fd/', $argv[2]), 'w');
$sdks = [];
while (($line = fgets(STDIN)) !== false) {
    $request = json_decode($line, true, flags: JSON_THROW_ON_ERROR);
    $name = $request['sdk'];
    $result = null;
    match ($request['do']) {
        'start' => $sdks[$name] = start($request),
        'evaluate' => $result = array_map(
            fn (array $flag) => array_map(fn (array $user) => evaluate($sdks[$name], $flag, $user), $request['users']),
            $request['flags'],
        ),
        'close' => $sdks[$name] = null,
    };
    fwrite($answers, json_encode(['result' => $result], JSON_THROW_ON_ERROR) . "\n");
}
