# frozen_string_literal: true

require 'tmpdir'
require 'unleash'

# Unleash's SDK.
class Sdk
  def initialize(start)
    @client = Unleash::Client.new(
      url: "http://#{start['address']}/api",
      app_name: 'shop',
      custom_http_headers: { 'Authorization' => start['key'] },
      refresh_interval: 1,
      metrics_interval: 1,
      # By default it stops polling for good after a few failures.
      retry_limit: 1000,
      backup_file: File.join(Dir.mktmpdir, 'backup.json'),
      log_level: Logger::FATAL
    )
  end

  def evaluate(flag, user)
    { value: @client.is_enabled?(flag['name'], Unleash::Context.new(user)) }
  rescue KeyError => e
    # The SDK raises this for a property that the user lacks, so an application has to give each one.
    return { error: e.inspect } unless e.key.is_a?(Symbol)

    evaluate(flag, user.merge('properties' => user['properties'].merge(e.key => '')))
  rescue StandardError => e
    { error: e.inspect }
  end

  def close
    @client.shutdown!
  end
end
