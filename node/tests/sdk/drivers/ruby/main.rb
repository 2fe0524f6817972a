# frozen_string_literal: true

# The drivers for Ruby: ruby main.rb KIND ANSWER_FILE. driver.py has the protocol.
require 'json'
require_relative "sdk_#{ARGV[0].tr('-', '_')}"

answers = File.open(ARGV[1], 'w')
answers.sync = true
sdk = nil
$stdin.each_line do |line|
  request = JSON.parse(line)
  case request['do']
  when 'start' then sdk = Sdk.new(request)
  when 'evaluate' then result = request['flags'].map { |flag| request['users'].map { |user| sdk.evaluate(flag, user) } }
  when 'close' then sdk.close
  end
  answers.puts({ result: result }.to_json)
end
