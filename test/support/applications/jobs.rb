# A Sidekiq application for applications.test.ts. It has the same interface as jobs.py:
#
#     ruby jobs.rb            enqueues a job for each line of input, and prints its number
#     sidekiq -r ./jobs.rb    runs the jobs
require "sidekiq"

class Record
  include Sidekiq::Worker

  def perform(number)
    File.write(ENV.fetch("DONE_FILE"), "#{number}\n", mode: "a")
  end
end

if $PROGRAM_NAME == __FILE__
  $stdout.sync = true
  $stdin.each_line.with_index(1) do |_, number|
    # The scheduler moves a delayed job to the queue with a script.
    number % 10 == 0 ? Record.perform_in(1, number) : Record.perform_async(number)
    puts number
  rescue Redis::BaseError => error
    warn "not acknowledged: #{error}"
    puts
  end
end
